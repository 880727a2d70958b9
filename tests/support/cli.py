"""`tests/lab/lab`: create hosts on this machine and inject faults into them.

`up` runs playbooks/lab.yml, so the lab uses Ansible like the rest of the project. The other verbs call the role's
modules directly from Python, because a test that cuts a link should not wait for a playbook. Standard library only.
"""

from __future__ import annotations

import argparse
import dataclasses
import json
import os
import shlex
import shutil
import subprocess
import sys
from collections.abc import Sequence
from pathlib import Path

from ansible_collections.swarm.lab.plugins.module_utils import engine, hosts, links
from ansible_collections.swarm.lab.plugins.module_utils.command import LabError
from ansible_collections.swarm.lab.plugins.module_utils.identity import MAX_HOSTS, host_names
from ansible_collections.swarm.lab.plugins.module_utils.image import engine_of
from ansible_collections.swarm.lab.plugins.module_utils.releases import BARE, ENGINES, NEWEST
from ansible_collections.swarm.lab.plugins.module_utils.state import Home, State
from ansible_collections.swarm.lab.plugins.module_utils.stores import STORES

from tests.support import registry, s3, server_images, stand_ins, tiny, used_host


def main(root: Path, argv: Sequence[str]) -> int:
    """Run one verb and return the exit code."""
    arguments = _parser().parse_args(argv)
    try:
        return arguments.verb(Home(root), arguments) or 0
    except LabError as error:
        print(f"lab: {error}", file=sys.stderr)
        return 1
    except KeyboardInterrupt:
        return 130


@dataclasses.dataclass(frozen=True, slots=True)
class Row:
    """A line of `status`.

    `state` is the container state from the engine, or "missing". `cut_from` lists the hosts whose frames cannot reach
    this host.
    """

    host: str
    state: str
    address: str
    engine: bool
    agent: bool
    cut_from: tuple[str, ...]


# --- verbs -----------------------------------------------------------------------------------------------------------


def up(home: Home, arguments: argparse.Namespace) -> int:
    """Create the hosts or reuse existing ones, and wait until they are ready."""
    host_names(arguments.hosts)
    known = home.load()
    variables = {
        "lab_hosts": arguments.hosts,
        "lab_managers": arguments.managers,
        "lab_subnet": arguments.subnet,
        "lab_engine": arguments.engine or engine_of(known.image) or NEWEST,
    }
    same_engine = variables["lab_engine"] == engine_of(known.image)
    if store := arguments.store or (known.store if same_engine else ""):
        variables["lab_image_store"] = store
    command = [_ansible_playbook(home.root), "playbooks/lab.yml", "--extra-vars", json.dumps(variables)]
    # `lab env` sets this variable to a file that `lab down` removes.
    environment = {name: value for name, value in os.environ.items() if name != "ANSIBLE_INVENTORY"}
    code = subprocess.run(command, cwd=home.root, env=environment, check=False).returncode
    return code or status(home, argparse.Namespace(json=False))


def down(home: Home, _: argparse.Namespace) -> None:
    """Remove hosts, volumes, network, registry and `.lab`; stop the engine if the lab started it and it is idle."""
    if not home.directory.exists() and not engine.answers():
        print("nothing to remove")
        return
    if not engine.answers():
        engine.start(home)  # only a running engine can remove its containers and volumes
    found = hosts.remove_all(home)
    stopped = engine.stop(home)
    home.forget(keep="engine." if engine.owned(home) else "")
    print("removed the lab" if found else "found no hosts to remove", "and stopped the engine" if stopped else "")


def status(home: Home, arguments: argparse.Namespace) -> int:
    """Print each host's state, address, and whether its engine and agent are up. Exit with 3 if a host is down."""
    state = home.load()
    present = hosts.machines(home) if engine.answers() else {}
    rows = [_row(home, state, present, name) for name in state.hosts]
    if arguments.json:
        told = [dataclasses.asdict(row) for row in rows]
        print(json.dumps({"subnet": state.subnet, "hosts": told, "registry": "registry" in present}, indent=1))
    elif rows:
        print(f"{'HOST':8}{'STATE':10}{'ADDRESS':17}{'ENGINE':8}{'AGENT':8}CUT FROM")
        for row in rows:
            served = [f"{'up' if up else '-':8}" for up in (row.engine, row.agent)]
            print(f"{row.host:8}{row.state:10}{row.address:17}{''.join(served)}{', '.join(row.cut_from)}".rstrip())
    else:
        print("the lab does not exist: create it with `tests/lab/lab up`")
    return 0 if rows and all(row.state == "running" for row in rows) else 3


def execute(home: Home, arguments: argparse.Namespace) -> int:
    """Run a command on a host, attached to this terminal, and return its exit code."""
    hosts.machine(home, arguments.host)
    tty = sys.stdin.isatty() and sys.stdout.isatty()
    return subprocess.run(hosts.command_in(home, arguments.host, arguments.command, tty=tty), check=False).returncode


def cut(home: Home, arguments: argparse.Namespace) -> None:
    """Drop all frames between a host and another, or all others."""
    known = home.load().hosts
    _check(arguments.host, known)
    if arguments.other:
        _check(arguments.other, known)
        links_cut = links.between(arguments.host, arguments.other, one_way=arguments.one_way)
    else:
        links_cut = links.around(arguments.host, known, one_way=arguments.one_way)
    hosts.set_cuts(home, lambda state: state.cuts | links_cut)


def heal(home: Home, _: argparse.Namespace) -> None:
    """Restore all links."""
    hosts.set_cuts(home, lambda _: frozenset())


def power(action: str) -> object:
    """Return a verb that applies `action` to each named host."""

    def verb(home: Home, arguments: argparse.Namespace) -> None:
        for host in arguments.host:
            getattr(hosts, action)(home, host)

    return verb


def renew(home: Home, arguments: argparse.Namespace) -> None:
    """Replace hosts with empty ones, as a provider does, or add such hosts."""
    _check("host1", home.load().hosts)
    for host in arguments.host:
        if host not in host_names(MAX_HOSTS):
            raise LabError(f"'{host}' cannot name a host; use host1 to host{MAX_HOSTS}")
    hosts.renew(home, arguments.host)
    ssh_folder(home)
    for host in arguments.host:
        print(f"{host} is empty, at {home.load().hosts[host]}")


def s3_verb(home: Home, arguments: argparse.Namespace) -> None:
    """Run an S3 server beside the hosts, or remove it with its buckets."""
    if arguments.action == "down":
        s3.stop_beside(home)
        return
    _check("host1", home.load().hosts)
    url, keys = s3.start_beside(home), home.directory / "s3.keys"
    keys.write_text(s3.KEYS)
    print(f"Repository: s3:{url}/backups\nKeys: {keys}")


def images(home: Home, arguments: argparse.Namespace) -> None:
    """Load the tiny images into the engines of hosts."""
    state = home.load()
    if not state.hosts:
        raise LabError("the lab does not exist: create it with `tests/lab/lab up`")
    chosen = arguments.host or list(state.hosts)
    for host in chosen:
        _check(host, state.hosts)
    archives = tiny.build(home, state.image, arguments.only or tiny.RECIPES)
    for host, names in tiny.load_all(home, chosen, archives, _tell).items():
        print(f"{host}: {', '.join(names) or 'all images are already loaded'}")


def example_images(home: Home, _: argparse.Namespace) -> None:
    """Load stand-ins for the base images of examples/ on the first host. The cluster gives them to the others."""
    _check("host1", home.load().hosts)
    print(f"host1: {', '.join(stand_ins.load(home, 'host1')) or 'all images are already loaded'}")


def load_servers(home: Home, arguments: argparse.Namespace) -> None:
    """Load the images of real servers on a host with a running engine."""
    _check(arguments.host, home.load().hosts)
    server_images.load(home, arguments.host)
    print(f"{arguments.host}: {', '.join(server_images.RECIPES)}")


def used(home: Home, arguments: argparse.Namespace) -> None:
    """Run a Compose project on a host, and write the copy that its owner would deploy from."""
    known = home.load().hosts
    _check(arguments.host, known)
    used_host.start_shop(home, arguments.host)
    print(f"Compose runs {used_host.FOLDER} on {arguments.host}: http://{known[arguments.host]}")
    print(f"The project without its data: {used_host.write_project(home.directory / 'shop')}")


def shell_settings(home: Home, _: argparse.Namespace) -> None:
    """Print shell commands that point docker, swarm, swarmctl and Ansible at the first host's cluster, over ssh."""
    known = home.load().hosts
    _check("host1", known)
    variables = {
        "ADDRESS": known["host1"],
        "ANSIBLE_INVENTORY": str(home.inventory),
        "DOCKER_HOST": f"ssh://root@{known['host1']}/run/swarm-agent/docker.sock",
    }
    print(f'export PATH={shlex.quote(str(ssh_folder(home)))}:"$PATH"')
    print("export", *(f"{name}={shlex.quote(value)}" for name, value in variables.items()))
    print(f'swarmctl() {{ {shlex.quote(str(home.root / "tests/lab/lab"))} exec host1 -- swarmctl "$@"; }}')


def archives(home: Home, arguments: argparse.Namespace) -> None:
    """Print the paths of tiny images as archives for `docker load`, for hosts that are not this lab's."""
    for archive in tiny.build(home, arguments.base, arguments.image):
        print(archive.path)


def registry_verb(home: Home, arguments: argparse.Namespace) -> None:
    """Run a registry beside the hosts, or put tiny images into it."""
    if arguments.action == "up":
        print(registry.start(home))
    elif arguments.action == "down":
        registry.stop(home)
    else:
        names = arguments.image or list(tiny.RECIPES)
        for archive in tiny.build(home, home.load().image, names):
            print(registry.push(home, archive))


# --- parts -----------------------------------------------------------------------------------------------------------


def _row(home: Home, state: State, present: dict[str, hosts.Machine], name: str) -> Row:
    word = present[name].state if name in present else "missing"
    engine_up, agent_up = (
        word == "running" and hosts.serves(home, name, kind) for kind in ("engine.sock", "docker.sock")
    )
    silent = tuple(sorted(other for other, to in state.cuts if to == name))
    return Row(name, word, state.hosts[name], engine_up, agent_up, silent)


def ssh_folder(home: Home) -> Path:
    """Return a folder with an `ssh` that knows the lab's keys. Other hosts keep the user's settings."""
    folder, config = home.directory / "bin", home.directory / "ssh_config"
    config.write_text(
        f"Host {' '.join(home.load().hosts.values())}\n"
        f'  IdentityFile "{home.key}"\n  IdentitiesOnly yes\n  UserKnownHostsFile "{home.known_hosts}"\n'
        "Host *\n  Include ~/.ssh/config /etc/ssh/ssh_config\n"
    )
    folder.mkdir(exist_ok=True)
    ssh = shutil.which("ssh", path=os.defpath)
    (folder / "ssh").write_text(f'#!/bin/sh\nexec {ssh} -F {shlex.quote(str(config))} "$@"\n')
    (folder / "ssh").chmod(0o755)
    return folder


def _tell(text: str) -> None:
    print(text, flush=True)


def _check(name: str, known: dict[str, str]) -> None:
    if name not in known:
        raise LabError(
            f"host '{name}' does not exist; available hosts: {', '.join(known) or 'none, run `tests/lab/lab up`'}"
        )


def _ansible_playbook(root: Path) -> str:
    places = [root / ".venv" / "bin", Path(sys.executable).parent, *map(Path, os.environ.get("PATH", "").split(":"))]
    for place in places:
        if (place / "ansible-playbook").is_file():
            return str(place / "ansible-playbook")
    raise LabError("ansible-playbook is not in .venv, next to this Python or on PATH: run `make venv`")


def _parser() -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(prog="lab", description="Manage local hosts for testing a cluster.")
    verbs = parser.add_subparsers(required=True, metavar="VERB")

    def add(name: str, verb: object, help_text: str) -> argparse.ArgumentParser:
        sub = verbs.add_parser(name, help=help_text, description=help_text)
        sub.set_defaults(verb=verb)
        return sub

    sub = add("up", up, "create the hosts or reuse existing ones, and wait until they are ready")
    sub.add_argument("--hosts", type=int, default=3, metavar="N", help="number of hosts (default: 3)")
    sub.add_argument("--managers", type=int, default=1, metavar="N", help="number of managers (default: 1)")
    system = sub.add_mutually_exclusive_group()
    system.add_argument(
        "--engine", choices=ENGINES, help=f"Docker engine version (default: that of the existing hosts, or {NEWEST})"
    )
    system.add_argument(
        "--bare",
        dest="engine",
        action="store_const",
        const=BARE,
        help="hosts like a new rented server: a firewall, sudo-rs with a password, and no engine yet",
    )
    sub.add_argument(
        "--store", choices=STORES, help=f"image store (default: that of the existing hosts, or containerd for {NEWEST})"
    )
    sub.add_argument("--subnet", default="", metavar="CIDR", help="/24 subnet for the hosts (default: a free one)")
    add("down", down, "remove everything the lab created; the image stays cached")
    sub = add("status", status, "show host states, addresses and cut links")
    sub.add_argument("--json", action="store_true")
    sub = add("exec", execute, "run a command on a host")
    sub.add_argument("host")
    sub.add_argument("command", nargs="+", metavar="CMD", help="the command, after --")
    sub = add("cut", cut, "drop all frames between a host and another, or all others")
    sub.add_argument("host")
    sub.add_argument("other", nargs="?")
    sub.add_argument("--one-way", action="store_true", help="drop only the frames that HOST sends")
    add("heal", heal, "restore all links")
    for name, help_text in (
        ("freeze", "pause all processes on hosts"),
        ("thaw", "resume frozen hosts"),
        ("kill", "power hosts off immediately"),
        ("start", "power hosts on again, with their disks, and wait until they are ready"),
    ):
        add(name, power(name), help_text).add_argument("host", nargs="+")
    sub = add("renew", renew, "replace hosts with empty ones of the same name and address, or add such hosts")
    sub.add_argument("host", nargs="+")
    sub = add("s3", s3_verb, "start an S3 server beside the hosts, or remove it with its buckets")
    sub.add_argument("action", choices=["up", "down"])
    sub = add("images", images, "load the tiny images on hosts with a running engine")
    sub.add_argument("host", nargs="*", help="hosts to load (default: all)")
    sub.add_argument("--only", action="append", metavar="IMAGE", help=f"one of {', '.join(tiny.RECIPES)}; repeatable")
    add("example-images", example_images, "load stand-ins for the base images of examples/ on host1")
    sub = add("server-images", load_servers, "load PostgreSQL, MariaDB, Redis, RabbitMQ and Postfix on a host")
    sub.add_argument("host")
    add("used", used, "run a Compose project with a database, uploads and a proxy on a host").add_argument("host")
    add("env", shell_settings, 'print shell settings for the cluster; use them with eval "$(tests/lab/lab env)"')
    sub = add("archives", archives, "print the paths of tiny images as archives for `docker load`")
    sub.add_argument("--base", required=True, metavar="TAG", help="lab host image to build them from")
    sub.add_argument("image", nargs="+")
    sub = add("registry", registry_verb, "start or stop the registry at registry.lab:5000, or push tiny images to it")
    sub.add_argument("action", choices=["up", "down", "push"])
    sub.add_argument("image", nargs="*", help="images to push (default: all)")
    return parser

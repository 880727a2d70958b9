"""The fixture `lab`: each test file gets new hosts, and they are removed afterwards. So no file has to clean up.

By default three hosts start from the snapshot. The arguments of the file's marker are those of `new_lab`:

    pytestmark = pytest.mark.lab(installed=False)       # empty hosts, for a test of the installation

engine_choice.py chooses the engine and the image store. With KEEP=1 the hosts stay.
After a failure, their logs are in tests/output/.
"""

from __future__ import annotations

import contextlib
import fcntl
import json
import os
from collections.abc import Iterator
from pathlib import Path

import jinja2
import pytest
from ansible_collections.swarm.lab.plugins.module_utils import engine as machine_engine
from ansible_collections.swarm.lab.plugins.module_utils import engine_folder, hosts, image
from ansible_collections.swarm.lab.plugins.module_utils.state import Home

from tests.support import registry, snapshot
from tests.support.engine_choice import choose_engine
from tests.support.labkit import ROOT, Host, Lab, run

ROLE = ROOT / "roles" / "lab"
LOGS = ROOT / "tests" / "output"
EVIDENCE = """
journalctl --no-pager --output short-precise; docker ps --all
for container in $(docker ps --all --format '{{.Names}}'); do
    echo "--- $container"; docker logs --timestamps --tail 500 $container 2>&1
done
"""


@pytest.fixture(scope="module")
def lab(request: pytest.FixtureRequest) -> Iterator[Lab]:
    """New hosts for the tests of one file."""
    marker = request.node.get_closest_marker("lab")
    failures_before = request.session.testsfailed
    with new_lab(**(marker.kwargs if marker else {})) as lab:
        yield lab
        if request.session.testsfailed > failures_before:
            save_logs(Lab(), LOGS / request.path.stem)


@contextlib.contextmanager
def new_lab(
    count: int = 3, *, managers: int = 1, installed: bool = True, engine: str = "", store: str = ""
) -> Iterator[Lab]:
    """Yield new hosts that are in no cluster. `managers` of them are in the inventory's group of managers.

    With `installed`, they run the engine and the agent of this checkout, and have the tiny images.
    """
    home = Home(ROOT)
    choice = choose_engine(engine, store)
    engine, store = choice.engine, choice.store
    try:
        with _building(home, engine):
            base = _host_image(home, engine)
            tag = snapshot.tag_of(ROOT, base, store) if installed else ""
            if tag and not snapshot.exists(tag):
                snapshot.take(_create(home, 1, 1, base, store), tag)
        lab = _create(home, count, managers, base, store, tag)
        if choice.firewall != "iptables":
            for host in lab:
                edit_engine_options(host, {"firewall-backend": choice.firewall})
        yield lab
    finally:
        if not os.environ.get("KEEP") and machine_engine.answers():
            _remove(home)


def renew_hosts(lab: Lab, *names: str) -> Lab:
    """Replace these hosts with new ones from the snapshot, or add them. The inventory stays as it is."""
    state = lab.home.load()
    hosts.renew(lab.home, names, snapshot.tag_of(ROOT, state.image, state.store))
    return Lab()


def edit_engine_options(host: Host, changes: dict) -> None:
    """Edit daemon.json as its owner would, and restart a running engine."""
    options = json.loads(host.exec("cat /etc/docker/daemon.json 2>/dev/null || echo {}").out) | changes
    restart = "systemctl reset-failed docker; systemctl try-restart docker"
    host.exec(f"mkdir -p /etc/docker; cat > /etc/docker/daemon.json; {restart}", stdin=json.dumps(options), timeout=120)


def save_logs(lab: Lab, folder: Path) -> None:
    """Save each running host's journal and the logs of its containers."""
    folder.mkdir(parents=True, exist_ok=True)
    for host in lab:
        if host.state == "running":
            logs = host.exec("timeout", "30", "sh", "-c", EVIDENCE, check=False)
            (folder / f"{host.name}.log").write_text(logs.out)


@contextlib.contextmanager
def _building(home: Home, engine: str) -> Iterator[None]:
    """Let one process at a time build the images for an engine."""
    home.cache.mkdir(parents=True, exist_ok=True)
    with (home.cache / f"{engine}.lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        yield


def _host_image(home: Home, engine: str) -> str:
    """Return the tag of the image of empty hosts. If necessary, the role installs programs and builds the image."""
    folder = os.environ.get(engine_folder.VARIABLE, "")
    source = ROLE / "files" / "host-image"
    recipe = image.recipe_of({"source": source, "engine": engine, "engine_folder": folder, "mirrors": []})
    if not (machine_engine.answers() and image.present(recipe)):
        role = ("-m", "ansible.builtin.include_role", "-a", "name=lab tasks_from=container_image")
        run([str(ROOT / ".venv/bin/ansible"), "localhost", *role, "-e", f"lab_engine={engine}"], cwd=ROOT, timeout=1800)
    return recipe.tag


def _create(home: Home, count: int, managers: int, base: str, store: str, tag: str = "") -> Lab:
    _remove(home)
    hosts.ensure(home, count, "", base, tag)
    if tag:
        home.update(store=store)
    else:
        hosts.use_store(home, store)
    _write_inventory(home, managers)
    return Lab()


def _remove(home: Home) -> None:
    hosts.remove_all(home)
    home.forget(keep="engine.")


def _write_inventory(home: Home, managers: int) -> None:
    """Fill the role's template without Ansible, whose start takes longer than that of the hosts."""
    jinja = jinja2.Environment(trim_blocks=True, undefined=jinja2.StrictUndefined)
    jinja.filters["bool"] = bool
    text = jinja.from_string((ROLE / "templates" / "inventory.yml.j2").read_text()).render(
        lab_directory=home.directory,
        lab_driver="container",
        lab_managers=managers,
        lab_members=home.load().hosts,
        lab_registry=registry.ADDRESS,
        lab_router=False,
        lab_backups=False,
    )
    home.inventory.write_text(text)

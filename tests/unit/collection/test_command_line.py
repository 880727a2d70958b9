"""The parts of `swarm` that need no task: its options, its choice of a cluster, `config`, and what it imports."""

import asyncio
import json
import subprocess
import sys
import tomllib
from pathlib import Path

import pytest
from ansible_collections.swarm.cluster.plugins.module_utils.contexts import Context

import swarm_agent
from swarm_cli.arguments import merge_shared
from swarm_cli.main import main, parser
from swarm_client.api.errors import ClientError
from swarm_client.transport import clusters
from swarm_client.transport.target import find_target
from swarm_client.transport.tunnel import parse_ssh_login
from tests.support.deploying import environment

ROOT = Path(__file__).parents[3]
WITHOUT_LINUX = """
import os, pkgutil, select, socket, sys, importlib
for module, names in ((select, "epoll POLLRDHUP"), (socket, "AF_NETLINK AF_PACKET SO_PEERCRED TCP_KEEPIDLE"),
                      (os, "O_PATH O_TMPFILE memfd_create getxattr setxattr pidfd_open sched_getaffinity fdatasync")):
    for name in names.split():
        vars(module).pop(name, None)
import swarm_cli, swarm_agent.webui.run
for found in pkgutil.walk_packages(swarm_cli.__path__, "swarm_cli."):
    found.name.endswith("__main__") or importlib.import_module(found.name)
print(*sys.modules)
"""


@pytest.fixture(autouse=True)
def home(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    for name in ("DOCKER_CONFIG", "XDG_CONFIG_HOME"):
        monkeypatch.setenv(name, str(tmp_path))
    for name in ("DOCKER_HOST", "DOCKER_CONTEXT", "SWARM_CLUSTER"):
        monkeypatch.delenv(name, raising=False)


def parsed(line):
    merge_shared(options := parser().parse_args(line.split()))
    return options


def python(*arguments):
    return subprocess.run(
        [sys.executable, *arguments], env=environment(), capture_output=True, text=True, check=True
    ).stdout


def test_options_stand_before_or_after_the_verb_and_none_is_dropped():
    assert parsed("-f a deploy -f b").files == ["a", "b"]
    assert (parsed("-f a logs -f web").files, parsed("-f a logs -f web").follow) == (["a"], True)
    assert parsed("-H x volume ls").host == parsed("volume ls -H x").host == "x"
    assert parsed("exec -u 1 db psql -c x -- -f y").command == ["psql", "-c", "x", "--", "-f", "y"]
    assert parsed("exec db -- ls -l").command == ["ls", "-l"]
    with pytest.raises(ValueError, match="--cluster, --host and --context"):
        parsed("-H x ps --cluster y")


def test_docker_settings_come_before_the_remembered_cluster_unless_they_mean_a_local_engine(tmp_path, monkeypatch):
    def first(name=None):
        return find_target(None, None, name).endpoints[0].url

    clusters.store_managers(clusters.load_cluster("mine"), ["ssh://mine.test"])
    clusters.set_current_cluster("mine")
    (tmp_path / "config.json").write_text('{"currentContext": "c"}')
    for url, chosen in ((f"unix://{tmp_path}/desktop.sock", "ssh://mine.test"), ("ssh://far.test", "ssh://far.test")):
        context = Context("c", tmp_path)
        context.write(context.wanted(url))
        assert first() == chosen
    monkeypatch.setenv("DOCKER_HOST", "ssh://near.test")
    assert (first(), first("mine")) == ("ssh://near.test", "ssh://mine.test")
    monkeypatch.setenv("SWARM_CLUSTER", "mine")
    with pytest.raises(ClientError, match=r"SWARM_CLUSTER.*DOCKER_HOST"):
        first()


def test_an_address_becomes_arguments_of_ssh():
    assert parse_ssh_login("ssh://joe@Prod:2222") == ["-l", "joe", "-p", "2222", "--", "Prod"]
    assert parse_ssh_login("ssh://[2001:db8::1]/run/a.sock") == ["--", "2001:db8::1"]
    for url in ("ssh://", "ssh://a:b", "ssh://a:b@c", "host"):
        with pytest.raises(ClientError, match="not ssh://"):
            parse_ssh_login(url)


@pytest.mark.parametrize("line", ["status", "limits", "image ls", "volume ls", "route ls", "ui token ls"])
async def test_lists_have_json(upgraded, capsys, line):
    assert await asyncio.to_thread(main, ["-H", f"unix://{upgraded.path}", *line.split(), "--json"]) == 0
    assert isinstance(json.loads(capsys.readouterr().out), list | dict)


@pytest.mark.parametrize("name", ["override", "reuse", "syntax", "variables"])
def test_the_printed_project_reads_as_itself(name, tmp_path, capsys):
    assert main(["--project-directory", str(ROOT / "tests/compat/compose_corpus" / name), "config"]) == 0
    (tmp_path / "compose.yaml").write_text(printed := capsys.readouterr().out)
    assert main(["config", "--profile=*"]) == 0
    assert capsys.readouterr().out == printed and "image:" in printed


def test_bash_completes_verbs_and_services(tmp_path):
    (tmp_path / "compose.yaml").write_text("services: {web: {image: '${NEEDED:?}'}, db: {image: d}}")
    (tmp_path / "b.yml").write_text("services: {other: {image: o}}")
    script = f"""swarm() {{ {sys.executable} -m swarm_cli "$@"; }}; eval "$(swarm completion bash)"
        for COMP_LINE in 'swarm volume im' 'swarm logs w' 'swarm -f b.yml rebalance o'; do
            COMP_POINT=${{#COMP_LINE}}; _python_argcomplete swarm; echo ${{COMPREPLY[*]}}; done"""
    done = subprocess.run(["bash", "-c", script], env=environment(), capture_output=True, text=True)
    assert done.stdout.split() == ["import", "web", "other"], done.stderr


def test_it_imports_nothing_that_only_linux_has():
    parts = {name.split(".")[1] for name in python("-c", WITHOUT_LINUX).split() if name.startswith("swarm_agent.")}
    assert parts.isdisjoint(
        {"netlink", "network", "dataplane", "worker", "volumes", "backups", "router", "node", "api"}
    )


@pytest.mark.skipif(sys.version_info < (3, 15), reason="the command needs Python 3.15")
def test_a_verb_about_the_cluster_loads_no_deployment_code_and_has_its_whole_help():
    script = """
import atexit, sys
from swarm_cli.main import main
atexit.register(lambda: print("swarm_client.deploy.run" in sys.modules))
main()
"""
    *lines, is_loaded = python("-c", script, "volume", "--help").splitlines()
    assert is_loaded == "False" and "restore" in " ".join(lines)


def test_it_has_the_version_and_the_packages_of_the_agent():
    assert python("-m", "swarm_cli", "--version") == f"swarm {swarm_agent.__version__}\n"
    ours, theirs = (
        tomllib.loads((it / "pyproject.toml").read_text())["project"]["dependencies"] for it in (ROOT, ROOT / "agent")
    )
    assert {it.partition("=")[0] for it in set(ours) & set(theirs)} >= {"aiohttp", "dnslib", "msgspec", "rich"}

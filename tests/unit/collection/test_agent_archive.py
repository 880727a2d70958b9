"""The agent's archive. The controller builds it, and a host installs it without pip or a package index."""

from __future__ import annotations

import io
import os
import subprocess
import sys
import tarfile
import tomllib
from pathlib import Path

import pytest
from ansible_collections.swarm.cluster.plugins.module_utils import agent_python
from ansible_collections.swarm.cluster.plugins.module_utils.agenthome import Home

from agent import package
from swarm_client.rules.hosts import NO_PYTHON

ROOT = Path(__file__).resolve().parents[3]
VERSION = f"{sys.version_info.major}.{sys.version_info.minor}"


class Module:
    """The methods of AnsibleModule that Home uses."""

    def run_command(self, command: list[str], check_rc: bool = False) -> tuple[int, str, str]:
        done = subprocess.run(command, check=check_rc, capture_output=True, text=True)
        return done.returncode, done.stdout, done.stderr

    def fail_json(self, msg: str) -> None:
        raise SystemExit(msg)


@pytest.fixture(scope="module")
def archive() -> Path:
    """The shared cache may hold this version's archive without bytecode, built by another Python for lab hosts."""
    return package.build(ROOT / ".cache" / f"built-by-{VERSION}", VERSION, "x86_64")[0]


def tiny(folder: Path, daemon: str) -> Path:
    """Build an archive with `daemon` as the agent, plus one module that the agent does not import at start."""
    files = {
        "swarm_agent/daemon.py": daemon,
        "swarm_agent/manager/leader.py": "",
        "apprise/base.py": "",
        "swarm_agent-1.dist-info/entry_points.txt": "[console_scripts]\nswarm-agent = swarm_agent.daemon:main\n",
    }
    with tarfile.open(folder / "swarm-agent-1.tar.gz", "w:gz") as tar:
        for name, text in files.items():
            member = tarfile.TarInfo(name)
            member.size = len(text)
            tar.addfile(member, io.BytesIO(text.encode()))
    return folder / "swarm-agent-1.tar.gz"


def test_an_installed_archive_runs_by_itself(archive: Path, tmp_path: Path) -> None:
    home = Home(Module(), str(tmp_path / "home"), bin_path=str(tmp_path))
    name = archive.name.removesuffix(".tar.gz")
    assert not home.has(name)
    home.install(name, str(archive))
    home.activate(name)
    assert home.has(name) and home.activated(name)
    for command in ("swarm-agent", "swarmctl"):
        told = subprocess.run([str(tmp_path / command), "--help"], capture_output=True, text=True, env={}, check=True)
        assert "usage" in told.stdout.lower()


def test_the_agent_gets_the_python_that_ansible_uses(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Here the host's python3 is a different interpreter from the one that the archive was built for."""
    other = tmp_path / "usr" / "python3"
    other.parent.mkdir()
    other.write_text("#!/bin/sh\nexit 1\n")
    other.chmod(0o755)
    monkeypatch.setenv("PATH", str(other.parent), prepend=os.pathsep)
    home = Home(Module(), str(tmp_path / "home"), bin_path=str(tmp_path))
    home.install("swarm-agent-1", str(tiny(tmp_path, "def main(): pass")))
    python = tmp_path / "home" / "swarm-agent-1" / "bin" / "python"
    assert python.resolve() == Path(sys.executable).resolve()


def test_an_agent_that_cannot_run_is_rejected_before_activation(tmp_path: Path) -> None:
    home = Home(Module(), str(tmp_path / "home"))
    with pytest.raises(SystemExit, match=r"(?s)not activated.*_compiled_for_another_python"):
        home.install("swarm-agent-1", str(tiny(tmp_path, "import _compiled_for_another_python")))
    assert not home.has("swarm-agent-1")


def test_an_archive_without_bytecode_is_compiled_on_install(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """A controller can compile only for its own Python, and the sandboxed agent cannot write bytecode itself."""
    monkeypatch.delenv("PYTHONDONTWRITEBYTECODE", raising=False)
    home = Home(Module(), str(tmp_path / "home"))
    home.install("swarm-agent-1", str(tiny(tmp_path, "def main(): pass")))
    assert list((tmp_path / "home").rglob("swarm_agent/__pycache__/daemon.*.pyc"))
    assert list((tmp_path / "home").rglob("swarm_agent/manager/__pycache__/leader.*.pyc"))
    assert list((tmp_path / "home").rglob("apprise/__pycache__/base.*.pyc"))


def test_the_archive_contains_the_licences_of_the_agent_and_its_web_page(archive: Path) -> None:
    with tarfile.open(archive) as tar:
        own = {member.name: member for member in tar if member.name.startswith("swarm_agent")}
        [licence] = [name for name in own if name.endswith(".dist-info/licenses/LICENSE")]
        for name, text in [
            (licence, b"Apache License"),
            ("swarm_agent/webui/static/app.js", b"Permission is hereby granted"),
            ("swarm_agent/webui/static/terminal.js", b"Permission is hereby granted"),
        ]:
            assert text in tar.extractfile(own[name]).read(), name


def test_the_archive_contains_bytecode_and_is_built_once(archive: Path) -> None:
    with tarfile.open(archive) as tar:
        names = set(tar.getnames())
    tag = sys.implementation.cache_tag
    assert {"swarm_agent/daemon.py", f"swarm_agent/__pycache__/daemon.{tag}.pyc"} <= names
    assert not any(name.startswith(("pip/", "/", "..")) for name in names)
    assert package.build(archive.parent, VERSION, "x86_64") == (archive, False)


def test_an_archive_without_an_agent_is_refused_and_writes_nowhere_else(tmp_path: Path) -> None:
    path = tmp_path / "swarm-agent-0.tar.gz"
    with tarfile.open(path, "w:gz") as tar:
        tar.addfile(tarfile.TarInfo("../../../../../escaped"), io.BytesIO())
    home = Home(Module(), str(tmp_path / "home"))
    with pytest.raises(SystemExit, match="no agent"):
        home.install("swarm-agent-0", str(path))
    assert not home.has("swarm-agent-0") and not list(tmp_path.rglob("escaped"))


SLOW_BUILD = """
import pathlib, sys, time, zipfile
sys.path.insert(0, sys.argv[1])
import package

def pip(verb, *options):  # a wheel that somebody else takes half a second to fetch or build
    folder = pathlib.Path(options[options.index("--dest" if verb == "download" else "--wheel-dir") + 1])
    folder.mkdir(exist_ok=True)
    time.sleep(0.5)
    with zipfile.ZipFile(folder / "a.whl", "w") as wheel:
        wheel.writestr(f"swarm_agent/{verb}.py", "")

package.pip = pip
print(package.build(pathlib.Path(sys.argv[2]), "3.99", "x86_64")[0])
"""


def test_several_runs_can_build_at_the_same_time(tmp_path: Path) -> None:
    """Playbooks that run in parallel do this."""
    command = [sys.executable, "-c", SLOW_BUILD, str(ROOT / "agent"), str(tmp_path)]
    runs = [subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True) for _ in range(3)]
    answers = [(*run.communicate(timeout=60), run.returncode) for run in runs]
    assert {code for _, _, code in answers} == {0}, answers
    assert len({path for path, _, _ in answers}) == 1


def test_an_archive_with_the_wrong_checksum_is_rejected(tmp_path: Path) -> None:
    home, archive = Home(Module(), str(tmp_path / "home")), tiny(tmp_path, "def main():\n    pass\n")
    with pytest.raises(SystemExit, match=r"checksum .*0{64}"):
        home.install("swarm-agent-1", str(archive), "0" * 64)
    assert not home.has("swarm-agent-1")


def test_every_dependency_is_locked_with_hashes_at_its_pinned_version() -> None:
    entries = {entry.split("==")[0]: entry for entry in package.locked().split("\n") if "==" in entry}
    pins = tomllib.loads((ROOT / "agent" / "pyproject.toml").read_text())["project"]["dependencies"]
    for pin in pins:
        name, version = pin.replace(".minimal", "-minimal").split("==")
        assert entries[name].startswith(f"{name}=={version} "), "write the file anew: make lock"
    text = package.locked()
    assert text.count("==") == len(entries) and all(
        f"{entry}\n    --hash=sha256:" in text for entry in entries.values()
    )


@pytest.mark.parametrize("successor", ["", "#!/bin/sh\necho Python 3.99.0\n"])
def test_an_agent_without_its_python_says_so_and_is_installed_again(tmp_path: Path, successor: str) -> None:
    home, archive = Home(Module(), str(tmp_path / "home")), str(tiny(tmp_path, "def main(): pass"))
    home.install("swarm-agent-1", archive)
    folder = tmp_path / "home" / "swarm-agent-1"
    assert agent_python.problem(str(folder)) == ""
    (folder / "bin" / "python").unlink()
    if successor:
        (folder / "bin" / "python").write_text(successor)
        (folder / "bin" / "python").chmod(0o755)
    done = subprocess.run([folder / "bin" / "swarm-agent"], capture_output=True, text=True)
    assert done.returncode == NO_PYTHON and f"its Python {VERSION} is gone" in done.stderr
    assert agent_python.problem(str(folder)) == done.stderr.strip() and not home.has("swarm-agent-1")
    home.install("swarm-agent-1", archive)
    assert home.has("swarm-agent-1")

"""Tests backup.yml and restore.yml with a fake swarmctl that records its call. Built-in modules really run here."""

from __future__ import annotations

import json
import sys

import pytest

from tests.unit.playbooks.conftest import Fleet

SECRET = "correct horse battery"
SWARMCTL = """#!{python}
import json, os, sys
from pathlib import Path

key = Path(sys.argv[sys.argv.index("--key-file") + 1]) if "--key-file" in sys.argv else None
process, seen = os.getpid(), []
while process > 1:  # this one and its parents: what everyone on the host can read of them
    seen.append(Path(f"/proc/{{process}}/cmdline").read_text())
    process = int(Path(f"/proc/{{process}}/stat").read_text().rsplit(")", 1)[1].split()[1])
told = {{"seen": seen, "key": key and key.read_text(), "mode": key and oct(key.stat().st_mode & 0o777)}}
Path({noted!r}).write_text(json.dumps(told))
if "save" in sys.argv:
    Path({saved!r}).write_text("the cluster")
if {broken}:
    sys.exit("swarmctl: another passphrase is needed")
"""


@pytest.fixture
def hosts(fleet: Fleet) -> Fleet:
    """A manager in no cluster, and the secret in a file beside the playbooks."""
    fleet.add("node1")
    (fleet.folder / "run").mkdir()
    (fleet.folder / "bin").mkdir()
    (fleet.folder / "project" / "cluster.key").write_text(SECRET)
    return fleet


def swarmctl(fleet: Fleet, *, broken: bool = False) -> None:
    """Install the fake swarmctl."""
    program = fleet.folder / "agent" / "current" / "bin" / "swarmctl"
    program.parent.mkdir(parents=True)
    saved = str(fleet.folder / "run" / "saved.snapshot")
    program.write_text(
        SWARMCTL.format(python=sys.executable, noted=str(fleet.folder / "noted"), saved=saved, broken=broken)
    )
    program.chmod(0o755)


def options(fleet: Fleet) -> list[str]:
    """Return the options for both playbooks. File names are relative to Ansible's working directory."""
    given = {
        "swarm_agent_home": fleet.folder / "agent", "swarm_backup_key_file": "cluster.key",
        "swarm_backup_file": "../saved", "swarm_snapshot_folder": fleet.folder / "run",
    }  # fmt: skip
    return ["-e", json.dumps({name: str(value) for name, value in given.items()})]


def check_secrecy(fleet: Fleet) -> None:
    """Check that swarmctl got the secret from a private file, not from arguments, and that no file remains."""
    noted = json.loads((fleet.folder / "noted").read_text())
    assert SECRET not in str(noted["seen"])
    assert (noted["key"], noted["mode"]) == (SECRET, "0o600")
    assert list((fleet.folder / "run").iterdir()) == []


def test_a_backup_does_not_expose_its_passphrase(hosts: Fleet) -> None:
    hosts.add("node1", member=True)
    hosts.add("node0", member=True, dead=True)
    swarmctl(hosts)
    done = hosts.play("playbooks/backup.yml", "--diff", *options(hosts))
    assert done.code == 0 and SECRET not in done.text, done.text
    assert (hosts.folder / "saved").read_text() == "the cluster"
    check_secrecy(hosts)


@pytest.mark.parametrize("broken", [False, True])
def test_a_restore_does_not_expose_its_passphrase(hosts: Fleet, broken: bool) -> None:
    swarmctl(hosts, broken=broken)
    (hosts.folder / "saved").write_text("the cluster")
    done = hosts.play("playbooks/restore.yml", "--diff", *options(hosts))
    assert (done.code != 0) == broken and SECRET not in done.text, done.text
    assert ("another passphrase is needed" in done.text) == broken
    check_secrecy(hosts)

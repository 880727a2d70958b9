"""The tutorial's application before and after a disaster, on hosts that may be destroyed.

    notes = notes_cluster(lab, folder)      # `swarm init`, `swarm deploy`, records, a backup, later records
    notes.lose("host3")
    notes.run("swarm host replace host3 --yes")
    notes.check("host1", "host2")           # the backup's records, over HTTPS, with the same certificate

The lab reaches no registry; instead, each host has the example's base images.
"""

from __future__ import annotations

import contextlib
import hashlib
import http.client
import os
import secrets
import shutil
import subprocess
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pexpect

from tests.support import s3, stand_ins
from tests.support.cli import ssh_folder
from tests.support.labkit import ROOT, Host, Lab, Result, run
from tests.support.new_hosts import renew_hosts
from tests.support.records import SAVED, Site, post
from tests.support.waiting import eventually

VOLUME = "notes_data"
PATIENCE = 1500  # seconds for one command on a busy machine
_LAB = str(ROOT / "tests" / "lab" / "lab")


class NotesCluster:
    """A lab, and its user's machine. Commands run in the project's folder, and `swarm` is that of this checkout.

    `backed_up` are the records in the last backup, `later` those that only the volume has.
    """

    def __init__(self, lab: Lab, folder: Path) -> None:
        self.lab, self.folder, self.project = lab, folder, folder / "notes"
        self.backed_up: list[str] = []
        self.later: list[str] = []
        self.root = self.fingerprint = ""
        self.config = folder / "config"  # assign another folder for a machine that remembers no cluster
        self._images = folder / "images.tar"

    def run(self, line: str, *, stdin: str = "", code: int | None = 0) -> Result:
        """Run a line of shell without a terminal, and check its exit code."""
        began = time.monotonic()
        done = subprocess.run(
            ["bash", "-o", "pipefail", "-c", line], input=stdin, env=self.variables(), cwd=self.project,
            capture_output=True, text=True, timeout=PATIENCE, start_new_session=True,
        )  # fmt: skip
        result = Result(line, done.returncode, done.stdout.rstrip("\n"), done.stderr.rstrip("\n"))
        print(f"{result} {time.monotonic() - began:.0f} s", flush=True)
        assert code in (None, result.code), str(result)
        return result

    def agree(self, line: str) -> str:
        """Run a command in a terminal, answer its one question with yes, and return all its output."""
        place = {"env": self.variables(), "cwd": self.project}
        with pexpect.spawn("bash", ["-c", line], **place, encoding="utf-8", timeout=PATIENCE) as terminal:
            terminal.logfile_read = sys.stdout
            terminal.expect_exact("? [y/N] ")
            plan = terminal.before
            terminal.sendline("y")
            assert terminal.expect_exact([pexpect.EOF, "[y/N]"]) == 0, "it asks a second time"
            assert terminal.wait() == 0, terminal.before
            return f"{plan}{terminal.before}"

    def variables(self) -> dict[str, str]:
        """The user's environment. Its `ssh` knows the lab's keys."""
        foreign = ("DOCKER_", "SWARM_", "COMPOSE_", "ANSIBLE_")
        return {name: text for name, text in os.environ.items() if not name.startswith(foreign)} | {
            "PATH": f"{ssh_folder(self.lab.home)}:{Path(sys.executable).parent}:{os.environ['PATH']}",
            "HOME": str(self.folder),
            "XDG_CONFIG_HOME": str(self.config),
            "DOCKER_CONFIG": str(self.folder / "docker"),
        }

    def servers(self, *names: str) -> str:
        """These hosts as arguments of `swarm`."""
        return " ".join(f"root@{self.lab.host(name).address}" for name in names)

    def deploy(self) -> None:
        """Follow the tutorial up to the first deployment."""
        shutil.copytree(ROOT / "examples" / "notes", self.project)
        (self.project / ".env").write_text(f"DB_PASSWORD={secrets.token_hex(16)}\n")
        first, *others = self.lab
        stand_ins.load(self.lab.home, first.name)
        first.engine("save", "--output", str(self._images), *stand_ins.RECIPES, timeout=300)
        self.give_images(others)
        self.run(f"swarm init {self.servers(*self.lab.hosts)}")
        self.run("swarm deploy")
        self.root = self.run("swarm route ca").out
        self.fingerprint = eventually(lambda: self.served_by(first.name)[0], 120)

    def keep_offsite(self) -> str:
        """Turn on state backups and a copy on a real S3 server, and return its repository.

        The project's folder gets the files `s3.keys` and `cluster.key`."""
        repository = f"s3:{s3.start_beside(self.lab.home)}/backups"
        (self.project / "s3.keys").write_text(s3.KEYS)
        (self.project / "cluster.key").write_text(secrets.token_hex(32) + "\n")
        self.living().docker("secret", "create", "state-password", str(self.project / "cluster.key"))
        self.run("swarm state set --repository cluster --password state-password")
        self.run(f"swarm offsite set {repository} --keys-file s3.keys")
        return repository

    def write(self, count: int = 3, through: Host | None = None) -> None:
        """Save new records, by default through the first running host."""
        with contextlib.closing(Site(through or self.living(), self.root)) as site:
            for _ in range(count):
                record = f"record {secrets.token_hex(4)}"
                assert post(site, record) == (SAVED, "")
                self.later.append(record)

    def back_up(self) -> None:
        """Back up the database with all records so far."""
        self.run(f"swarm volume backup {VOLUME}")
        self.backed_up, self.later = self.backed_up + self.later, []

    def owner(self) -> str:
        """The host that has the database."""
        [volume] = [it for it in self.run("swarm volume ls --json").json if it["Name"] == VOLUME]
        return str(volume["Hostname"])

    def living(self) -> Host:
        """The first host that is switched on."""
        return next(host for host in self.lab if host.state == "running")

    def lose(self, *names: str) -> None:
        """Switch hosts off without warning. `lab.host(NAME).start()` brings one back."""
        for name in names:
            self.lab.host(name).kill()

    def renew(self, *names: str, installed: bool = False) -> None:
        """Make these hosts new servers, empty or with the agent. A name that the lab lacks, such as host4, adds one."""
        if installed:
            renew_hosts(self.lab, *names)
        else:
            run([_LAB, "renew", *names], timeout=600)
        self.lab = Lab()
        self.give_images([self.lab.host(name) for name in names])

    def served_by(self, name: str) -> tuple[str, list[str]]:
        """The fingerprint of the certificate that a host serves, and the records. The first root must verify it."""
        with contextlib.closing(Site(self.lab.host(name), self.root)) as site:
            site.connect()
            fingerprint = hashlib.sha256(site.sock.getpeercert(binary_form=True)).hexdigest()
            try:
                status, text = site.ask("GET")
            except http.client.HTTPException as error:
                raise AssertionError(repr(error)) from None
        assert status == 200, (status, text)
        return fingerprint, [line.removeprefix("- ") for line in text.splitlines()[1:]]

    def check(self, *names: str, lost_later: bool = True) -> None:
        """The end of a disaster: the cluster has just these hosts, and each serves the last backup's records with the
        first certificate. Without `lost_later`, the later records must be there too."""
        nodes = self.run("swarm host ls --json").json
        assert sorted((node["hostname"], node["state"]) for node in nodes) == [(it, "ready") for it in sorted(names)]
        if lost_later:
            self.later = []
        for name in names:
            served = eventually(lambda name=name: self.served_by(name), 180)
            assert served == (self.fingerprint, self.backed_up + self.later), name

    def give_images(self, hosts: list[Host]) -> None:
        def give(host: Host) -> None:
            host.exec("systemctl start docker", timeout=300)
            host.engine("load", "--input", str(self._images), timeout=300)

        with ThreadPoolExecutor() as pool:
            list(pool.map(give, hosts))


def notes_cluster(lab: Lab, folder: Path, database_on: str = "") -> NotesCluster:
    """Let the hosts serve the tutorial's application. Its last backup has three records, and three more came later."""
    notes = NotesCluster(lab, folder)
    notes.deploy()
    if database_on and notes.owner() != database_on:
        notes.run(f"swarm volume move {VOLUME} {database_on}")
        eventually(lambda: notes.served_by("host1"), 180)
    notes.write()
    notes.back_up()
    notes.write()
    return notes

"""A new user who follows the pages of docs/start/ on the lab's hosts."""

import re
import tempfile
from contextlib import closing
from pathlib import Path

from tests.support.labkit import ROOT, run
from tests.support.laptop import UID, Laptop
from tests.support.reader import Step, sections

FIRST_SITE, GROW = (sections(ROOT / "docs" / "start" / name) for name in ("first-site.md", "grow.md"))
OWN_NAME = "notes.example"  # the cluster's own CA signs it, so that nothing asks a public one
VARYING = re.compile(r" {2,}|SHA256:\S+|\b[0-9a-f]{8,}\b|\b\d[\d.]* ?(?:s|seconds?|min|[kM]i?B)\b")


class User:
    """Somebody with a computer and a shell, who puts the lab's values in place of the manual's."""

    def __init__(self, lab, cleanup):
        self.laptop = Laptop(Path(cleanup.enter_context(tempfile.TemporaryDirectory(prefix="laptop-", dir="/tmp"))))
        self.laptop.create()
        self.laptop.variables |= {"PATH": f"{self.laptop.home}/.local/bin:{self.laptop.variables['PATH']}"}
        self.reader = cleanup.enter_context(closing(self.laptop.reader()))
        self.addresses = {f"192.0.2.{number}": host.address for number, host in enumerate(lab, 11)}
        self.values = self.addresses | {"notes.example.com": OWN_NAME}

    def become_owner(self, key, known_hosts):
        """Provide what the first page asks for: uv, a login as root, and the repository."""
        self.laptop.install_uv()
        self.laptop.write(".ssh/id_ed25519", key.read_text(), "600")
        self.laptop.write(".ssh/known_hosts", known_hosts.read_text())
        repository = self.laptop.repository()
        run(["chown", "-R", f"{UID}:{UID}", str(repository)])
        self.values[" URL swarm"] = f" {repository} swarm"

    def follow(self, steps):
        for step in steps:
            shown = tuple(VARYING.sub("…", self._entered(line)) for line in step.shown)
            self.reader.follow([Step(self._entered(step.command), shown)])

    def _entered(self, text):
        for example, value in self.values.items():
            text = text.replace(example, value)
        return text

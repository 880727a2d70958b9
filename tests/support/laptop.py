"""An unprivileged user's machine: a home folder, ssh, and `swarm` in an environment of its own, alone on PATH.

ssh finds ~/.ssh through /etc/passwd. So each command gets a mount namespace in which that file lists the user, and this
machine's accounts stay as they are.
"""

from __future__ import annotations

import os
import re
import shlex
import shutil
import subprocess
import sys
import sysconfig
from importlib import metadata
from pathlib import Path

import pexpect

from tests.support.labkit import ROOT, Result, run
from tests.support.reader import Reader

UID = 200_000 + os.getpid()  # no account and no parallel run has it
COMMIT = "git add --all && git -c user.name=Test -c user.email=test@example.com commit --quiet --message Change"
PATIENCE = 600  # seconds for one command on a busy machine
PIPX = "pipx==1.7.1"  # as in Debian 13
INTERPRETER = os.path.realpath(sys.executable)  # a link may lead through a home folder that the user cannot read
_UV_INDEX = ("UV_DEFAULT_INDEX", "UV_INDEX")
_PACKAGED = (
    "pyproject.toml", "hatch_build.py", "LICENSE", "README.md", "agent", "collections", "client", "playbooks", "roles",
)  # fmt: skip
_ALSO_CLONED = ("monitoring", "examples", "galaxy.yml", "meta", "plugins", "site.yml", ".gitattributes")

PINNED = re.search(r"git\+URL@(\S+)", (ROOT / "docs/how-to/install.md").read_text())[1]
"""The tag that the manual installs."""


class Laptop:
    """`folder` must be readable for everyone. The installation belongs to root, so the user cannot write to it."""

    def __init__(self, folder: Path) -> None:
        self.folder, self.home, self.programs = folder, folder / "home", folder / "environment" / "bin"
        self.cwd = self.home
        self.variables = {
            # The agent's packages come from this machine's package index.
            **{name: text for name, text in os.environ.items() if name.startswith(("PIP_", "SSL_", *_UV_INDEX))},
            **{name: text for name, text in os.environ.items() if name.lower().endswith("_proxy")},
            "HOME": str(self.home),
            "PATH": f"{folder}/bin:/usr/local/bin:/usr/bin:/bin",
            "LANG": "C.UTF-8",
            "TERM": "xterm",
            "UV_PYTHON_DOWNLOADS": "never",
        }

    def create(self) -> None:
        """Create the user and an empty virtual environment, without even pip."""
        self.folder.chmod(0o755)
        account = f"traveller:x:{UID}:{UID}::{self.home}:/bin/sh\n"
        (self.folder / "passwd").write_text(Path("/etc/passwd").read_text() + account)
        self.home.mkdir()
        os.chown(self.home, UID, UID)
        (self.folder / "bin").mkdir()
        (self.folder / "bin" / "swarm").symlink_to(self.programs / "swarm")
        # uv takes this one in place of a download. python3 stays the distribution's.
        (self.folder / "bin" / f"python{sysconfig.get_python_version()}").symlink_to(INTERPRETER)
        # As with Docker Desktop. It also keeps every default away from this machine's engine.
        self.run("docker context create desktop --docker host=unix://$HOME/engine.sock && docker context use desktop")
        run([INTERPRETER, "-m", "venv", "--without-pip", str(self.programs.parent)])

    def install_wheel(self) -> None:
        """Install the checkout as it is now."""
        _pip("wheel", "--no-deps", "--wheel-dir", self.folder, ROOT)
        _pip("--python", self.programs / "python", "install", *self.folder.glob("*.whl"))

    def install_from_git(self, old: str, new: str) -> None:
        """Replace the installation from the URL of a repository in which the version is `new`."""
        _pip("--python", self.programs / "python", "install", f"git+file://{self.repository(old, new)}")

    def install_ansible(self) -> None:
        """Put plain ansible-core on PATH."""
        _pip(
            "--python", self.programs / "python", "install", "pip", f"ansible-core=={metadata.version('ansible-core')}"
        )
        self.variables["PATH"] = f"{self.programs}:{self.variables['PATH']}"

    def install_uv(self) -> None:
        """Put uv on PATH, so that the user can install the command."""
        shutil.copy(Path(sys.executable).with_name("uv"), self.folder / "bin")

    def install_pipx(self) -> None:
        """Put pipx on PATH, as on a pipeline's runner."""
        _pip("--python", self.programs / "python", "install", PIPX)
        (self.folder / "bin" / "pipx").symlink_to(self.programs / "pipx")

    def repository(self, old: str = "", new: str = "") -> Path:
        """Commit the checkout as it is now to a new repository, with the version `new` in place of `old`."""
        repository = self.folder / "repository"
        listed = ["git", "ls-files", "--cached", "--others", "--exclude-standard", *_PACKAGED, *_ALSO_CLONED]
        for name in run(listed, cwd=ROOT).lines:
            if os.path.lexists(ROOT / name):
                (repository / name).parent.mkdir(parents=True, exist_ok=True)
                shutil.copy(ROOT / name, repository / name, follow_symlinks=False)
        version = repository / "agent" / "swarm_agent" / "__init__.py"
        version.write_text(version.read_text().replace(old, new))
        run(["sh", "-c", f"git init && {COMMIT} && git tag {PINNED}"], cwd=repository)
        return repository

    def write(self, path: str, text: str, mode: str = "644") -> None:
        """Create a file as the user."""
        self.run(f"mkdir -p $(dirname {path}) && cat >{path} && chmod {mode} {path}", stdin=text)

    def run(self, line: str, *, stdin: str = "", code: int | None = 0, timeout: float = PATIENCE) -> Result:
        """Run a line of shell without a terminal, and check its exit code."""
        done = subprocess.run(
            self._as_user(line), input=stdin, env=self.variables, cwd=self.cwd, capture_output=True, text=True,
            timeout=timeout, start_new_session=True,
        )  # fmt: skip
        result = Result(line, done.returncode, done.stdout.rstrip("\n"), done.stderr.rstrip("\n"))
        print(result)
        assert code in (None, result.code), str(result)
        return result

    def terminal(self, line: str) -> pexpect.spawn:
        """Start a command in a terminal."""
        program, *words = self._as_user(f"exec env --default-signal=INT {line}")  # a run in the background ignores it
        terminal = pexpect.spawn(program, words, env=self.variables, cwd=self.cwd, encoding="utf-8", timeout=PATIENCE)
        terminal.logfile_read = sys.stdout
        return terminal

    def reader(self) -> Reader:
        """Start a shell that has only the user's variables."""
        variables = [f"{name}={text}" for name, text in self.variables.items()]
        return Reader(self.cwd, ["env", "--ignore-environment", *variables, *self._as_user("exec bash -o pipefail")])

    def processes(self) -> list[str]:
        """The command lines of the user's running processes."""
        listed = run(["ps", "--user", str(UID), "--format", "state=,args="], check=False).lines
        return [line for line in listed if not line.startswith("Z")]

    def _as_user(self, line: str) -> list[str]:
        user = ["setpriv", f"--reuid={UID}", f"--regid={UID}", "--clear-groups", "sh", "-c", line]
        script = f"mount --bind {self.folder}/passwd /etc/passwd && exec {shlex.join(user)}"
        return ["unshare", "--mount", "sh", "-c", script]


def ended(terminal: pexpect.spawn, code: int = 0) -> str:
    """Wait for a command in a terminal, check its exit code, and return the rest of its output."""
    terminal.expect(pexpect.EOF)
    assert terminal.wait() == code, terminal.before
    terminal.close()
    return terminal.before


def _pip(*words: str | Path) -> None:
    subprocess.run([sys.executable, "-m", "pip", "--quiet", *words], check=True)

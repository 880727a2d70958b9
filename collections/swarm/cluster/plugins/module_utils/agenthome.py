# Copyright: swarm.cluster contributors
# GNU General Public License v3.0 or later (see https://www.gnu.org/licenses/gpl-3.0.txt)
# SPDX-License-Identifier: GPL-3.0-or-later
"""The agent's installation folder. Each version has a subfolder, and `current` links to the active one."""

from __future__ import annotations

import configparser
import glob
import hashlib
import json
import os
import platform
import shutil
import sys
import tarfile
import tempfile

from ansible_collections.swarm.cluster.plugins.module_utils import agent_python
from ansible_collections.swarm.cluster.plugins.module_utils.files import write_atomically

# The libraries of a manager and of a notification. All others would double the time of an installation.
COMPILED = ("aiohttp", "apprise", "cryptography", "markdown", "oauthlib", "requests", "urllib3", "yaml")
COMMANDS = ("swarm-agent", "swarmctl")
SET_ASIDE = ".before-swarm-agent"  # ends the name of another program that had the name of a command
MARKER = ".complete"
SCRIPT = """#!{python}
import sys
from {module} import {function}
sys.exit({function}())
"""


class Home:
    """The agent's versions on this host. `module` is the AnsibleModule that runs commands and fails."""

    def __init__(self, module, path, bin_path="/usr/local/bin"):
        self.module = module
        self.path = path
        self.link = os.path.join(path, "current")
        self.bin_path = bin_path

    def current(self):
        """Name of the version that `current` links to, "" when there is none."""
        try:
            return os.path.basename(os.readlink(self.link))
        except OSError:
            return ""

    def has(self, version):
        """Whether the version is completely installed and still has its Python. `install` writes the marker last."""
        folder = os.path.join(self.path, version)
        return os.path.exists(os.path.join(folder, MARKER)) and not agent_python.problem(folder)

    def install(self, version, archive, checksum=None):
        """Create the version's virtual environment from its archive, without pip or a package index.

        The environment uses the Python that runs this module (ansible_python_interpreter). The archive was built for
        that Python, and the host's python3 may differ.
        """
        if checksum is not None:
            with open(archive, "rb") as file:
                found = hashlib.file_digest(file, "sha256").hexdigest()
            if found != checksum:
                self.module.fail_json(msg=f"The archive {archive} has the checksum {found}, not {checksum}.")
        target = os.path.join(self.path, version)
        os.makedirs(self.path, mode=0o755, exist_ok=True)
        shutil.rmtree(target, ignore_errors=True)
        self.module.run_command([agent_python.interpreter(), "-m", "venv", "--without-pip", target], check_rc=True)
        packages = glob.glob(os.path.join(target, "lib", "python*", "site-packages"))
        self._unpack(archive, packages[0])
        commands = self._entry_points(packages[0])
        if not commands:
            self.module.fail_json(msg=f"{archive} contains no agent; build it again with agent/package.py")
        interpreter = os.path.join(target, "bin", "python")
        for name, (module, function) in commands.items():
            program = os.path.join(target, "libexec", name)
            write_atomically(program, SCRIPT.format(python=interpreter, module=module, function=function), 0o755)
            write_atomically(os.path.join(target, "bin", name), agent_python.launcher(interpreter, program), 0o755)
        self._compile(os.path.join(target, "bin", "python"), packages[0])
        self._try(os.path.join(target, "bin", COMMANDS[0]))
        with open(os.path.join(target, MARKER), "w"):
            pass

    def _try(self, command):
        """Run the new version once before it is activated. This also compiles the packages that every agent loads."""
        code, output, errors = self.module.run_command([command, "--help"])
        if code:
            said = "\n".join((errors or output).strip().splitlines()[-8:])
            self.module.fail_json(
                msg=f"The new agent does not run with Python {platform.python_version()} ({sys.executable}) on "
                f"{platform.machine()}, so it was not activated. Leave swarm_agent_archive empty to let the "
                f"role build the archive, or set it to an archive built for this host. Output:\n{said}"
            )

    def refusal_of(self, version, settings, name):
        """Why an installed version refuses this text of the settings file `name`; "" if it accepts it."""
        with tempfile.NamedTemporaryFile("w", suffix=".toml", encoding="utf-8") as file:
            file.write(settings)
            file.flush()
            command = [os.path.join(self.path, version, "bin", COMMANDS[0]), "--check", "--config", file.name]
            code, _output, errors = self.module.run_command(command)
        if not code:
            return ""
        return errors.strip().removeprefix("swarm-agent: ").replace(file.name, name) or f"exit code {code}"

    def _compile(self, python, packages):
        """Compile the bytecode, which the archive lacks if the controller has another Python.

        The sandboxed agent cannot write bytecode, so each notification would compile its libraries again.
        """
        own = os.path.join(packages, "swarm_agent")
        if not os.path.isdir(os.path.join(own, "__pycache__")):
            libraries = [os.path.join(packages, name) for name in COMPILED]
            self.module.run_command([python, "-m", "compileall", "-q", "-j", "0", own, *libraries])

    def _unpack(self, archive, folder):
        """Extract the archive's regular files into `folder`. Skip paths that point outside it."""
        with tarfile.open(archive) as tar:
            for member in tar:
                path = os.path.normpath(os.path.join(folder, member.name))
                if member.isfile() and path.startswith(folder + os.sep):
                    os.makedirs(os.path.dirname(path), exist_ok=True)
                    with tar.extractfile(member) as source, open(path, "wb") as target:
                        shutil.copyfileobj(source, target)

    def _entry_points(self, packages):
        """The agent's commands, each with the module and function that it runs."""
        points = configparser.ConfigParser()
        points.read(glob.glob(os.path.join(packages, "swarm_agent-*.dist-info", "entry_points.txt")))
        found = points["console_scripts"] if points.has_section("console_scripts") else {}
        return {name: tuple(target.split(":")) for name, target in found.items()}

    def activate(self, version):
        """Point `current` and the commands to the version. Each link is replaced atomically."""
        replace_link(version, self.link)
        for command in self._foreign_commands():
            os.replace(command, command + SET_ASIDE)
            self.module.warn(f"Another program was at {command}. It is {command}{SET_ASIDE} until the uninstall.")
        for command, target in self._commands():
            replace_link(target, command)

    def activated(self, version):
        """True when all links point to the version."""
        links = [(self.link, version), *self._commands()]
        return all(os.path.islink(path) and os.readlink(path) == target for path, target in links)

    def prune(self, keep):
        """Remove versions that are neither in use nor among the newest `keep` others."""
        names = [name for name in self._versions() if name != self.current()]
        names.sort(key=lambda name: os.path.getmtime(os.path.join(self.path, name)), reverse=True)
        for name in names[keep:]:
            shutil.rmtree(os.path.join(self.path, name), ignore_errors=True)

    def _versions(self) -> list[str]:
        found = glob.glob(os.path.join(glob.escape(self.path), "swarm-agent-*", "pyvenv.cfg"))
        return sorted(os.path.basename(os.path.dirname(path)) for path in found)

    def has_foreign_link(self) -> bool:
        """Return whether `current` belongs to another program."""
        return os.path.lexists(self.link) and not self.current().startswith("swarm-agent-")

    def list_own_entries(self) -> list[str]:
        """Return the names in the folder that are the agent's. The folder may be another program's too."""
        return self._versions() + ([] if self.has_foreign_link() else ["current"])

    def commands(self):
        """Paths of the commands that this module has linked, also into another folder."""
        links = [path for path, _target in self._commands() if os.path.islink(path)]
        return [path for path in links if os.readlink(path).endswith(f"/current/bin/{os.path.basename(path)}")]

    def _foreign_commands(self) -> list[str]:
        return [path for path, _target in self._commands() if os.path.lexists(path) and path not in self.commands()]

    def put_commands_back(self) -> None:
        """Give the programs that `activate` has set aside their names again, if these are free."""
        for path, _target in self._commands():
            if os.path.lexists(path + SET_ASIDE) and not os.path.lexists(path):
                os.rename(path + SET_ASIDE, path)

    def _commands(self):
        return [(os.path.join(self.bin_path, name), os.path.join(self.link, "bin", name)) for name in COMMANDS]


def replace_link(target, path):
    """Atomically make `path` a symlink to `target`."""
    if os.path.islink(path) and os.readlink(path) == target:
        return
    temporary = f"{path}.new"
    if os.path.lexists(temporary):
        os.unlink(temporary)
    os.symlink(target, temporary)
    os.replace(temporary, path)


def toml(settings):
    """Render flat settings as TOML. Raises ValueError for values that are not strings, numbers or booleans."""
    lines = ["# Settings of the agent on this host. Written by the module swarm_agent."]
    for key, value in sorted(settings.items()):
        if not isinstance(value, (str, int, float)):
            raise ValueError(f"setting {key}: {value!r} is not a string, number or boolean")
        lines.append(f"{key} = {json.dumps(value, ensure_ascii=False)}")  # TOML writes these as JSON does
    return "\n".join(lines) + "\n"

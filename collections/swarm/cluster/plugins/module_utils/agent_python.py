# Copyright: swarm.cluster contributors
# GNU General Public License v3.0 or later (see https://www.gnu.org/licenses/gpl-3.0.txt)
# SPDX-License-Identifier: GPL-3.0-or-later
"""Notices that the Python of an installed agent is gone, as after an upgrade of the distribution.

The agent's compiled packages fit one version of Python, so only a new installation helps. Its commands are shell
scripts, which can still say that.
"""

from __future__ import annotations

import glob
import os
import shlex
import subprocess
import sys

from .swarm_client.rules.hosts import NO_PYTHON

HOME = "/opt/swarm-agent"
OWN = f"{sys.version_info.major}.{sys.version_info.minor}"

_LAUNCHER = """#!/bin/sh
case $({python} -V 2>/dev/null) in
  "Python {version}."*) exec {program} "$@" ;;
esac
echo {cause} >&2
exit {code}
"""


def _cause(version: str) -> str:
    return (
        f"The agent cannot start: its Python {version} is gone from this host, as after an upgrade of the "
        "distribution. `swarm upgrade` and the playbook upgrade.yml install the agent for the current Python."
    )


def interpreter() -> str:
    """This Python's path. The name with the version lasts longer: an upgrade points python3 to another one."""
    versioned = os.path.join(os.path.dirname(sys.executable), f"python{OWN}")
    return versioned if os.path.exists(versioned) and os.path.samefile(versioned, sys.executable) else sys.executable


def launcher(python: str, program: str) -> str:
    """The script that runs `program` if `python` still has this Python's version."""
    words = {"python": python, "program": program, "cause": _cause(OWN)}
    return _LAUNCHER.format(version=OWN, code=NO_PYTHON, **{key: shlex.quote(text) for key, text in words.items()})


def problem(folder: str = f"{HOME}/current") -> str:
    """Why the agent in this folder cannot start; "" if it has its Python or is not installed."""
    libraries = glob.glob(os.path.join(glob.escape(folder), "lib", "python3.*"))
    if not libraries:
        return ""
    version = os.path.basename(libraries[0]).removeprefix("python")
    try:
        said = subprocess.run([f"{folder}/bin/python", "-V"], capture_output=True, text=True, check=False).stdout
    except OSError:
        said = ""
    return "" if said.startswith(f"Python {version}.") else _cause(version)

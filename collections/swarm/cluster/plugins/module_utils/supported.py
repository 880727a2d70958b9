# Copyright: swarm.cluster contributors
# GNU General Public License v3.0 or later (see https://www.gnu.org/licenses/gpl-3.0.txt)
# SPDX-License-Identifier: GPL-3.0-or-later
"""The single source for the supported Docker engines, distributions and Python versions.

Preflight reads it on the hosts. `make reference` generates the tables in the README and the operator's guide from it.
Unit tests compare it with the lab's engines and the controller's requirements.
"""

from __future__ import annotations

import re
from typing import NamedTuple


class Distribution(NamedTuple):
    """A Linux distribution. `python` is the version of its python3, and `tested` says how it is tested."""

    name: str
    python: str
    engine: str
    tested: str


ENGINES = ("20.10", "26.1", "28.5")
"""Docker engines that the tests run, oldest first. Intermediate and newer versions are also supported."""

DISTRIBUTIONS = (
    Distribution("Debian 12", "3.11", "`docker.io` 20.10", "before each release, in containers"),
    Distribution(
        "Debian 13",
        "3.13",
        "`docker.io` 26.1",
        "in containers: engine 28.5 on every change, 26.1 by `make engines`",
    ),
    Distribution("Ubuntu 24.04", "3.12", "`docker.io`", "no"),
    Distribution("Ubuntu 26.04", "3.14", "`docker.io`", "no"),
    Distribution("RHEL 9 and derivatives", "3.9; `python3.12` is installed", "Docker's repository", "no"),
)

PYTHONS = {"3.11": "2.19", "3.12": "2.21", "3.13": "2.22", "3.14": "2.22", "3.15": "2.22"}
"""Python versions of hosts and controllers, oldest first, each with the controller's ansible-core version."""

OLDEST_UBUNTU = "24.04"
OLDEST_HAPROXY = "2.6"
"""Earlier versions cannot add servers while they run."""
OLDEST_RESTIC = "0.14"


def number(version):
    """Return a version's first two numbers for comparison: (3, 11) for "3.11.2"."""
    major, minor, *_rest = re.findall(r"\d+", f"{version}.0")
    return int(major), int(minor)


def too_old(version, oldest):
    """Whether a version is known, and older than `oldest`."""
    return bool(re.search(r"\d", version)) and number(version) < number(oldest)


def usable_distributions():
    """Names of the distributions whose default python3 is supported."""
    return [row.name for row in DISTRIBUTIONS if row.python in PYTHONS]

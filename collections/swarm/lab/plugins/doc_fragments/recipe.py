# Copyright: swarm.cluster contributors
# GNU General Public License v3.0 or later (see https://www.gnu.org/licenses/gpl-3.0.txt)
# SPDX-License-Identifier: GPL-3.0-or-later
"""Options that define the contents of an image."""

from __future__ import annotations


class ModuleDocFragment:
    DOCUMENTATION = r"""
options:
  source:
    description: Folder with the package list, the customising scripts and the files that they install.
    type: path
    required: true
  engine:
    description:
      - Version of the Docker engine. It determines the Debian release of the hosts. Required without O(suite).
      - V(bare) means container hosts of Debian sid without an engine, from the folder C(bare-image) beside O(source).
    type: str
    choices: ["20.10", "26.1", "28.5", bare]
  suite:
    description: Debian release of the hosts. They get the engine of that release, unless O(engine) is set.
    type: str
    choices: [bookworm, trixie]
  mirrors:
    description: Mirrors or sources files for mmdebstrap. Empty means its defaults.
    type: list
    elements: str
    default: []
"""

# Copyright: swarm.cluster contributors
# GNU General Public License v3.0 or later (see https://www.gnu.org/licenses/gpl-3.0.txt)
# SPDX-License-Identifier: GPL-3.0-or-later
"""Options that filter a list of objects."""

from __future__ import annotations


class ModuleDocFragment:
    DOCUMENTATION = r"""
options:
  name:
    description:
      - Names or IDs of the objects to return. By default, all objects are returned.
    type: list
    elements: str
  labels:
    description:
      - Return only objects that have all of these labels. The value V(null) matches any value.
    type: dict
"""

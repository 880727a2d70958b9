# Copyright: swarm.cluster contributors
# GNU General Public License v3.0 or later (see https://www.gnu.org/licenses/gpl-3.0.txt)
# SPDX-License-Identifier: GPL-3.0-or-later
"""Options that secrets and configs share."""

from __future__ import annotations


class ModuleDocFragment:
    DOCUMENTATION = r"""
options:
  name:
    description:
      - Name of the secret or config.
    type: str
    required: true
  state:
    description:
      - Whether the secret or config should exist.
    type: str
    choices: [present, absent]
    default: present
  data:
    description:
      - The content as text. Either this option or O(data_base64) is required if O(state=present). To read a file on the
        controller, use the P(ansible.builtin.file#lookup) lookup.
    type: str
  data_base64:
    description:
      - The content in base64. Use this for binary data.
    type: str
  labels:
    description:
      - Labels to set. Replaces the existing labels. Labels can change while services use the object.
    type: dict
  versioned:
    description:
      - How to handle changed content. Content cannot be replaced while a service uses it, so V(false) refuses the
        change in that case.
      - V(true) adds a version number to the name, as in C(NAME_v1) and C(NAME_v2). The module returns the latest name,
        and removes old unused versions. In M(swarm.cluster.swarm_service) and in a stack, C(NAME) means the latest
        version.
    type: bool
    default: false
  versions_to_keep:
    description:
      - Number of old unused versions to keep if O(versioned=true).
    type: int
    default: 3
  template:
    description:
      - Whether the content is a template that is rendered for each task. Templates use Docker's placeholders in double
        braces.
    type: bool
    default: false
"""

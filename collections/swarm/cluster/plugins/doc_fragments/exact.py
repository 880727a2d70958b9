# Copyright: swarm.cluster contributors
# GNU General Public License v3.0 or later (see https://www.gnu.org/licenses/gpl-3.0.txt)
# SPDX-License-Identifier: GPL-3.0-or-later
"""The option that decides what an omitted option means."""

from __future__ import annotations


class ModuleDocFragment:
    DOCUMENTATION = r"""
options:
  exact:
    description:
      - Whether the task describes the whole object if O(state=present). With V(true), an omitted option means its
        default, so deleting a line undoes it.
      - By default, omitted options keep their values, and a warning names them. V(false) keeps them without a warning.
    type: bool
    version_added: 0.9.0
"""

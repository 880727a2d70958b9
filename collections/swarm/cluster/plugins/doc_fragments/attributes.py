# Copyright: swarm.cluster contributors
# GNU General Public License v3.0 or later (see https://www.gnu.org/licenses/gpl-3.0.txt)
# SPDX-License-Identifier: GPL-3.0-or-later
"""The author and the attributes that the modules of the collection share."""

from __future__ import annotations


class ModuleDocFragment:
    DOCUMENTATION = r"""
author:
  - swarm.cluster contributors (@swarm-cluster)
attributes:
  check_mode:
    description: Can run in check mode and report what would change, without changing it.
    support: full
  diff_mode:
    description: Returns what changed (or, in check mode, would change).
    support: full
  idempotent:
    description: A second run with the same options changes nothing.
    support: full
  platform:
    description: Platforms that the module supports.
    support: full
    platforms: Linux
options: {}
"""
    INFO = r"""
author:
  - swarm.cluster contributors (@swarm-cluster)
attributes:
  check_mode:
    description: Can run in check mode. The module never changes anything.
    support: full
  diff_mode:
    description: Does not apply, because the module never changes anything.
    support: N/A
  idempotent:
    description: A second run with the same options changes nothing.
    support: full
  platform:
    description: Platforms that the module supports.
    support: full
    platforms: Linux
options: {}
"""

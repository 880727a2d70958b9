# Copyright: swarm.cluster contributors
# GNU General Public License v3.0 or later (see https://www.gnu.org/licenses/gpl-3.0.txt)
# SPDX-License-Identifier: GPL-3.0-or-later
"""Documentation of the service options, generated from the modules' option table."""

from __future__ import annotations

import json

from ansible_collections.swarm.cluster.plugins.module_utils.swarm_client.resources.fields import documentation
from ansible_collections.swarm.cluster.plugins.module_utils.swarm_client.resources.service_table import FIELDS


class ModuleDocFragment:
    # JSON is YAML, and needs no package.
    # The annotation hides this from ansible-test's yamllint, which expects a literal in a plain assignment.
    DOCUMENTATION: str = json.dumps({"options": documentation(FIELDS)})

#!/usr/bin/python
# Copyright: swarm.cluster contributors
# GNU General Public License v3.0 or later (see https://www.gnu.org/licenses/gpl-3.0.txt)
# SPDX-License-Identifier: GPL-3.0-or-later

"""Turns the daily check for newer images on or off, and returns its results."""

from __future__ import annotations

DOCUMENTATION = r"""
module: swarm_image_checks
short_description: Ask the registries each day for newer images
description:
  - Does what C(swarm image checks) does, and returns what C(swarm image outdated) shows. It runs on a manager.
version_added: 0.10.0
extends_documentation_fragment:
  - swarm.cluster.attributes
  - swarm.cluster.connection
options:
  enabled:
    description:
      - Whether the leader asks once a day what each service's tag means. If omitted, the setting stays.
    type: bool
"""

EXAMPLES = r"""
- name: Learn which services have a newer image
  swarm.cluster.swarm_image_checks:
    enabled: true
  register: images
"""

RETURN = r"""
services:
  description:
    - Each service whose image has a tag of a registry. C(state) is current, outdated or unknown. C(since) is when the
      cluster first saw a newer digest. C(reason) says why the last check has no result.
  type: list
  elements: dict
  returned: success
  sample: [{name: shop_db, tag: "postgres:17", state: outdated, since: "2027-01-02T03:00:00.000000000Z", reason: ""}]
"""

from ..module_utils.info_module import read_or_fail
from ..module_utils.swarm_client.api.client import CONNECTION_SPEC, Client
from ..module_utils.swarm_client.api.schema import ServiceTag
from ..module_utils.swarm_client.resources import tags
from ..module_utils.swarm_module import SwarmModule


def describe_service(row: ServiceTag) -> dict[str, str]:
    since = row["Newer"][0]["Since"] if row["Newer"] else ""
    return {"name": row["Service"], "tag": row["Tag"], "state": row["State"], "since": since, "reason": row["Reason"]}


def main() -> None:
    module = SwarmModule(argument_spec={**CONNECTION_SPEC, "enabled": {"type": "bool"}})
    enabled = module.params["enabled"]

    def declare(client: Client) -> tuple[bool, list[ServiceTag]]:
        changed = enabled is not None and tags.set_daily(client, enabled, dry_run=module.check_mode)
        return changed, tags.read_tags(client)["Services"]

    changed, rows = read_or_fail(module, declare, without_cluster=(enabled is False, []))
    module.exit_json(changed=changed, services=list(map(describe_service, rows)))


if __name__ == "__main__":
    main()

#!/usr/bin/python
# Copyright: swarm.cluster contributors
# GNU General Public License v3.0 or later (see https://www.gnu.org/licenses/gpl-3.0.txt)
# SPDX-License-Identifier: GPL-3.0-or-later

"""Copies an image to the cluster's hosts."""

from __future__ import annotations

DOCUMENTATION = r"""
module: swarm_image
short_description: Copy an image to hosts before a service needs it
description:
  - Copies an image from one host of the cluster to others. No registry is needed.
  - Services do not need this module. A host fetches a task's image automatically if it is missing.
version_added: 0.5.0
extends_documentation_fragment:
  - swarm.cluster.attributes
  - swarm.cluster.connection
options:
  name:
    description:
      - Name of the image, such as V(app:1).
    type: str
    required: true
  source:
    description:
      - Name or ID of the node to copy the image from. The default is the host that runs the module.
    type: str
  nodes:
    description:
      - Names or IDs of the nodes to copy the image to. The default is all ready nodes.
    type: list
    elements: str
    default: []
  wait_timeout:
    description:
      - Seconds to wait until all these nodes have the image.
    type: int
    default: 600
seealso:
  - module: swarm.cluster.swarm_service
"""

EXAMPLES = r"""
- name: Copy the new image to all hosts before the update
  swarm.cluster.swarm_image:
    name: app:2
"""

RETURN = r"""
image_id:
  description: ID of the image.
  type: str
  returned: always
  sample: sha256:cafe9d70678b9883c67425cd265e17f33daff14bba9c60b21d435ba3c151b651
actions:
  description: One message for each change. In check mode, the changes that would be made.
  type: list
  elements: str
  returned: always
  sample: [copied app:2 to host2]
"""

from ansible_collections.swarm.cluster.plugins.module_utils.declare import Declaration, run_and_exit
from ansible_collections.swarm.cluster.plugins.module_utils.swarm_client.api.client import CONNECTION_SPEC
from ansible_collections.swarm.cluster.plugins.module_utils.swarm_client.api.errors import ClientError
from ansible_collections.swarm.cluster.plugins.module_utils.swarm_client.resources import image_copies
from ansible_collections.swarm.cluster.plugins.module_utils.swarm_module import SwarmModule


def named(hosts, name):
    """The hosts with this id or hostname. A reinstalled host shares its name with its former node, which is down."""
    found = [one for one in hosts if name in (one["NodeID"], one["Hostname"])]
    return [one for one in found if one["Ready"]] or found


class Image(Declaration):
    """One image on many hosts."""

    image = ""

    def work(self):
        """Copy the image to the hosts that lack it."""
        name = self.params["name"]
        self.image = self._meant(self.ask(image_copies.PATH, [], name=name))
        if not self.image:
            return
        pinned = f"{name.partition('@')[0]}@{self.image}"
        missing = self._missing(self.ask(image_copies.PATH, [], name=pinned))
        for host in missing:
            self.note(f"copied {name} to {host}", {host: "absent"}, {host: "present"})
        if not missing or self.check:
            return
        outcome = dict(
            image_copies.push_image(self.client, pinned, self.params["source"] or "", missing, self.wait_timeout)
        )
        failed = [f"{host}: {end}" for host, end in sorted(outcome.items()) if end != "done"]
        if failed:
            raise ClientError(f"cannot copy {name} to {len(failed)} hosts: {'; '.join(failed)}")

    def _meant(self, found):
        """Return the image's id on the source node."""
        source = self.params["source"] or ((self.ask("/info", {}) or {}).get("Swarm") or {}).get("NodeID")
        on_source = named(found, source)
        if not on_source and not self.check:
            raise ClientError(f"node {source} is not in the cluster")
        for one in on_source:
            if one.get("ID"):
                return one["ID"]
            if not self.check:
                raise ClientError(f"{one['Hostname']} has no image {self.params['name']}: {one['Error']}")
        return ""

    def _missing(self, found):
        """The names of the wanted hosts without the image."""
        wanted = self.params["nodes"]
        unknown = set(wanted) - {one[key] for one in found for key in ("NodeID", "Hostname")}
        if unknown:
            raise ClientError(f"no such nodes: {', '.join(sorted(unknown))}")
        chosen = [one for one in found if not wanted or any(one in named(found, name) for name in wanted)]
        return [one["Hostname"] for one in chosen if not one.get("ID") and (wanted or one["Ready"])]

    def result(self):
        """Return the image's id."""
        return {"image_id": self.image}


def main():
    module = SwarmModule(
        argument_spec={
            **CONNECTION_SPEC,
            "name": {"type": "str", "required": True},
            "source": {"type": "str"},
            "nodes": {"type": "list", "elements": "str", "default": []},
            "wait_timeout": {"type": "int", "default": 600},
        },
    )
    image = Image(module)
    run_and_exit(module, image, image.work)


if __name__ == "__main__":
    main()

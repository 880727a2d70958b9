# Copyright: swarm.cluster contributors
# GNU General Public License v3.0 or later (see https://www.gnu.org/licenses/gpl-3.0.txt)
# SPDX-License-Identifier: GPL-3.0-or-later
"""Shared implementation of swarm_secret and swarm_config, which differ in the kind and in what they may show."""

from __future__ import annotations

import base64
import contextlib

from ansible_collections.swarm.cluster.plugins.module_utils.declare import Declaration, run_and_exit
from ansible_collections.swarm.cluster.plugins.module_utils.swarm_client.api.client import CONNECTION_SPEC
from ansible_collections.swarm.cluster.plugins.module_utils.swarm_client.resources.blobs import (
    Blobs,
    Wanted,
    shown_content,
)
from ansible_collections.swarm.cluster.plugins.module_utils.swarm_client.rules.label_rules import Place
from ansible_collections.swarm.cluster.plugins.module_utils.swarm_module import SwarmModule

BLOB_SPEC = {
    "name": {"type": "str", "required": True},
    "state": {"type": "str", "choices": ["present", "absent"], "default": "present"},
    "labels": {"type": "dict"},
    "exact": {"type": "bool"},
    "versioned": {"type": "bool", "default": False},
    "versions_to_keep": {"type": "int", "default": 3},
    "template": {"type": "bool", "default": False},
}


class Blob(Declaration):
    """One secret or config on a manager."""

    def __init__(self, module, kind):
        super().__init__(module)
        self.kind = kind
        self.name = ""

    def work(self):
        """Create, update or remove the object."""
        params = self.params
        blobs = Blobs(self, self.kind)
        if params["state"] == "absent":
            self.retry(lambda: blobs.absent(params["name"], params["versioned"]))
            return
        wanted = Wanted(
            params["name"], content(params, params["name"]), params["labels"], params["versioned"],
            params.get("force", False),
            "golang" if params["template"] else "", params["exact"],
        )  # fmt: skip
        self.name = self.retry(lambda: blobs.present(wanted))
        if params["versioned"]:
            self.retry(lambda: blobs.prune(params["name"], params["versions_to_keep"]))

    def result(self):
        """Return the name and id of the object that holds the content."""
        found = self.named(f"/{self.kind}s", self.name) if self.name else None
        return {f"{self.kind}_name": self.name, f"{self.kind}_id": found["ID"] if found else ""}


def run(kind, extra_spec=None):
    """Run swarm_secret or swarm_config. A secret's content is never shown."""
    shown = {"type": "str"} if kind == "config" else {"type": "str", "no_log": True}
    module = SwarmModule(
        argument_spec={**CONNECTION_SPEC, **BLOB_SPEC, "data": shown, "data_base64": shown, **(extra_spec or {})},
        required_if=[("state", "present", ("data", "data_base64"), True)],
        mutually_exclusive=[("data", "data_base64")],
    )
    if module.params["data_base64"] in module.hidden:
        with contextlib.suppress(ValueError):  # the declaration reports it
            module.hidden.add(shown_content(kind, content(module.params, "")))
    declaration = Blob(module, kind)
    declaration.warn_about_labels(Place.SECRET)
    run_and_exit(module, declaration, declaration.work)


def content(params, name):
    """The declared content as bytes. Raises ValueError."""
    if params["data"] is not None:
        return params["data"].encode()
    try:
        return base64.b64decode(params["data_base64"], validate=True)
    except ValueError:
        raise ValueError(f"data_base64 of {name} is not base64") from None

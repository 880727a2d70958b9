# Copyright: swarm.cluster contributors
# GNU General Public License v3.0 or later (see https://www.gnu.org/licenses/gpl-3.0.txt)
# SPDX-License-Identifier: GPL-3.0-or-later
"""Plans and applies the objects of a compose file on a manager. Used by swarm_stack.

Networks, secrets and configs come first, because services refer to them by id. Finally, `prune` removes objects that
have the stack's label but are no longer in the file, services first. Other objects are not touched.
A pruned service ends earlier if it is in the way of another one.
"""

from __future__ import annotations

import base64
import time

from ansible_collections.swarm.cluster.plugins.module_utils import history, networks, volumes
from ansible_collections.swarm.cluster.plugins.module_utils.blobs import (
    BACKUP_PASSWORD,
    Blobs,
    Wanted,
    secret_labels,
    users_of,
)
from ansible_collections.swarm.cluster.plugins.module_utils.client import ClientError
from ansible_collections.swarm.cluster.plugins.module_utils.declare import Declaration
from ansible_collections.swarm.cluster.plugins.module_utils.fields import defaults
from ansible_collections.swarm.cluster.plugins.module_utils.patch import labels_of, read
from ansible_collections.swarm.cluster.plugins.module_utils.service import Services, force, service_plan
from ansible_collections.swarm.cluster.plugins.module_utils.service_table import FIELDS
from ansible_collections.swarm.cluster.plugins.module_utils.stack_successors import (
    inherited_data,
    is_in_the_way,
    second_writer,
)

NAMESPACE = "com.docker.stack.namespace"
IMAGE_LABEL = "com.docker.stack.image"
KINDS = ("secret", "config")
PAUSED = ("paused", "rollback_paused")


def full_params(service, given, names):
    """Complete a compose service's parameters with defaults and the actual names of its secrets and configs. Raises
    ClientError."""
    params = dict(given)
    for kind in ("secrets", "configs"):
        params[kind] = [
            {**{key: value for key, value in entry.items() if key != "key"}, "name": names[kind][entry["key"]]}
            for entry in given.get(kind) or []
        ]
    labels = params["labels"] = dict(given.get("labels") or {})
    for label in secret_labels(labels):
        keys = [key.strip() for key in labels[label].split(",")]
        labels[label] = ",".join(names["secrets"].get(key, key) for key in keys)
    try:
        return defaults(FIELDS, params)
    except ValueError as error:
        raise ClientError(f"service {service}: {error}") from None


def password_warnings(name, current, wanted):
    """Warn if a service's new spec names another backup password than its current one."""
    old, new = ((read(spec, "Labels") or {}).get(BACKUP_PASSWORD) for spec in (current, wanted))
    warning = (
        f"service {name} gets another backup password, which opens its existing backups only after "
        f"`restic key add`. Keep the old password."
    )
    return [warning] if old and new and old != new else []


class Stack(Declaration):
    """One stack on a manager."""

    def __init__(self, module):
        super().__init__(module)
        self.versioned = module.params.get("versioned")
        self.name = module.params["name"]
        self.services = Services(self.client, self.check, self.params, self.warnings)
        self.changed_services = []
        self.rolled_out = []
        self._orphans = []  # the stack's services that are not in the file
        self._removed = set()
        self._recorder = None  # during a deployment

    def note(self, action, before=None, after=None):
        """Record a change. The first one begins an entry in the stack's history."""
        if self._recorder:
            self._recorder.begin()
        super().note(action, before, after)

    def present(self):
        """Create or update everything that the file declares, and wait until the services run."""
        if self.check:
            self._deploy()
            return
        self._recorder = history.Recorder(self.client, self.name, self.params.get("origin") or {}, self.warnings)
        with self._recorder.ending(history.success_of(self.params["wait"])):
            self._recorder.resume(self._history())
            self._deploy()

    def _history(self):
        return history.read_history(self.client, self.name, volumes.level_of(self.client) if self.ask("/swarm") else 0)

    def _deploy(self):
        desired = self.params["desired"]
        names = self._objects()
        wanted = {f"{self.name}_{short}" for short in desired["services"]}
        self._orphans = [service for service in self._mine("/services") if service["Spec"]["Name"] not in wanted]
        for short, given in desired["services"].items():
            self.retry(lambda short=short, given=given: self._service(f"{self.name}_{short}", given, names))
        if self.params["prune"]:
            self._prune(desired, names)
        if self.params["wait"] and not self.check:
            deadline = time.monotonic() + self.params["wait_timeout"]
            for short in desired["services"]:
                name = f"{self.name}_{short}"
                left = max(deadline - time.monotonic(), 0)
                verdict = self.services.wait(name, name in self.changed_services, left)
                self.rolled_out.append({"name": name, "running": verdict.running, "desired": verdict.desired})

    def absent(self):
        """Remove all objects of the stack."""
        for service in self._mine("/services"):
            self._remove_service(service)
        self._remove_rest(lambda kind, item: True)
        if not self.check and self._history():
            history.forget(self.client, self.name)

    def result(self):
        """Return each service's running and desired task counts."""
        return {"services": self.rolled_out}

    # --- parts ----------------------------------------------------------------------------------------------------

    def _objects(self):
        """Declare the networks, secrets and configs. Returns the actual names of the secrets and configs."""
        desired = self.params["desired"]
        for entry in desired["networks"].values():
            self._network(entry)
        return {f"{kind}s": self._blobs(f"{kind}s", desired[f"{kind}s"]) for kind in KINDS}

    def _mine(self, path, **query):
        found = self.ask(path, [], filters={"label": {f"{NAMESPACE}={self.name}": True}}, **query)
        return [item for item in found if labels_of(item).get(NAMESPACE) == self.name]

    def _network(self, entry):
        if entry["external"]:
            if networks.find(self, entry["name"]) is None and not self.check:
                raise ClientError(
                    f"network {entry['name']} is declared as external, but it does not exist in the cluster. "
                    f"Create it first (swarm_network)."
                )
            return
        params = {key: value for key, value in entry.items() if key not in ("name", "external")}
        networks.declare(self, entry["name"], {**dict.fromkeys(field.name for field in networks.FIELDS), **params})

    def _blobs(self, kind, entries):
        """Create or update the secrets or configs. Returns their actual names by key in the file."""
        names, blobs = {}, Blobs(self, kind[:-1])
        for key, entry in entries.items():
            if entry["external"]:
                names[key] = entry["name"]
                continue
            data = base64.b64decode(self.params["contents"][f"{kind}/{key}"])
            template = "golang" if entry["template"] else ""
            wanted = Wanted(entry["name"], data, entry["labels"], self.versioned, templating=template)
            names[key] = self.retry(lambda wanted=wanted: blobs.present(wanted))
        return names

    def _service(self, name, given, names):
        params = self.services.resolved(name, full_params(name, given, names))
        service = self.services.find(name)
        current = service["Spec"] if service else None
        change = service_plan(name, self.services.with_default_label(params, current), current, whole=True)
        self.warnings += password_warnings(name, current, change.wanted)
        platforms = read(params, "placement.platforms")
        self.services.pin(change, current, params["image"], self.params["resolve_image"], platforms)
        self.services.log_in(change)
        self._make_way(name, change.wanted, is_new=service is None)
        if service is None:
            self.note(f"created service {name}", {}, {f"service {name}": change.after})
        elif change.changed:
            self.note(
                f"changed {', '.join(sorted(change.after))} of service {name}",
                {f"service {name}": change.before},
                {f"service {name}": change.after},
            )
        elif (state := read(service, "UpdateStatus.State")) in PAUSED:
            force(change)
            self.note(f"resumed the paused update of service {name}", {f"service {name}": state}, {})
        else:
            return
        self.changed_services.append(name)
        if not self.check:
            self.services.send(service, change.wanted)

    def _make_way(self, name, spec, is_new):
        for orphan in self._orphans:
            if self.params["prune"] and is_in_the_way(orphan["Spec"], spec):
                self._remove_service(orphan, wait=True)
            elif is_new and (source := inherited_data(orphan["Spec"], spec)):
                self.warnings.append(second_writer(name, orphan["Spec"]["Name"], source))

    def _prune(self, desired, names):
        wanted = {f"{self.name}_{short}" for short in desired["services"]}
        for service in self._mine("/services"):
            if service["Spec"]["Name"] not in wanted:
                self._remove_service(service)
        kept = {
            "network": {entry["name"] for entry in desired["networks"].values()},
            **{kind: set(names[f"{kind}s"].values()) for kind in KINDS},
        }
        self._remove_rest(lambda kind, item: self._name(item) not in kept[kind], tolerant=True)

    def _name(self, item):
        return (item.get("Spec") or item)["Name"]

    def _remove_service(self, service, wait=False):
        name = service["Spec"]["Name"]
        if f"service {name}" not in self.after:
            self.note(f"removed service {name}", {f"service {name}": "present"}, {f"service {name}": None})
        if not self.check and service["ID"] not in self._removed:
            self._removed.add(service["ID"])
            self.services.remove(service, wait or self.params["wait"], self.params["wait_timeout"])

    def _remove_rest(self, condition, tolerant=False):
        """Remove secrets, configs and networks. With `tolerant`, keep those in use and warn about them."""
        services = self.ask("/services", [])
        for kind in (*KINDS, "network"):
            for item in self._mine(f"/{kind}s"):
                if not condition(kind, item):
                    continue
                users = networks.users_of(item["Id"], services) if kind == "network" else users_of(kind, item, services)
                if users and tolerant:
                    self.warnings.append(f"{kind} {self._name(item)} was kept: it is in use by {', '.join(users)}")
                    continue
                self._remove(kind, item)

    def _remove(self, kind, item):
        name = f"{kind} {self._name(item)}"
        self.note(f"removed {name}", {name: "present"}, {name: None})
        if self.check:
            return
        if kind == "network":
            networks.remove(self, item)
        else:
            self.client.delete(f"/{kind}s/{item['ID']}")

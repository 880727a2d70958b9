# Copyright: swarm.cluster contributors
# GNU General Public License v3.0 or later (see https://www.gnu.org/licenses/gpl-3.0.txt)
# SPDX-License-Identifier: GPL-3.0-or-later
"""The options of swarm_cluster that the cluster stores as its labels: HTTPS, volumes and others. No I/O."""

from __future__ import annotations

from typing import Any, NamedTuple

from .swarm_client.api.answers import Json
from .swarm_client.resources.patch import Plan

SECRETS = {
    "acme_eab_key": "swarm.http.acme.eab_secret",
    "acme_dns_options": "swarm.http.acme.dns_secret",
    "notify": "swarm.notify.secret",
}
"""The options that are stored as secrets, each with the label that names its secret."""
KEPT = ("swarm.limits.", "swarm.http.", "swarm.notify.", "swarm.volumes.", "swarm.encryption.", "swarm.cluster.")
"""Prefixes of the labels that hold settings. The option `labels` does not remove them."""


class Setting(NamedTuple):
    """An option's label and type. `texts` are the label's values for false and true; "" removes the label."""

    label: str
    type: str = "str"
    texts: tuple[str, str] = ("", "")

    def text(self, value: Any) -> str:
        """The label's value."""
        if self.type == "bool":
            return self.texts[bool(value)]
        return ",".join(value) if self.type == "list" else str(value)


SETTINGS = {
    "acme_directory": Setting("swarm.http.acme.directory"),
    "acme_ca": Setting("swarm.http.acme.ca"),
    "acme_contact": Setting("swarm.http.acme.contact", "list"),
    "acme_eab_id": Setting("swarm.http.acme.eab_id"),
    "acme_dns_provider": Setting("swarm.http.acme.dns_provider"),
    "acme_dns_domains": Setting("swarm.http.acme.dns_domains", "list"),
    "acme_dns_resolvers": Setting("swarm.http.acme.dns_resolvers", "list"),
    "acme_dns_wait": Setting("swarm.http.acme.dns_wait"),
    "check_names": Setting("swarm.http.check_names", "bool", ("off", "")),
    "local_ca": Setting("swarm.http.local_ca", "bool", ("off", "")),
    "trusted_proxies": Setting("swarm.http.trusted_proxies", "list"),
    "proxy_protocol": Setting("swarm.http.proxy_protocol", "bool", ("", "on")),
    "access_log": Setting("swarm.http.access_log", "bool", ("", "on")),
    "notify_after": Setting("swarm.notify.after"),
    "notify_name": Setting("swarm.notify.name"),
    "encryption": Setting("swarm.encryption", "bool", ("off", "on")),
    "managed_volumes": Setting("swarm.volumes", "bool", ("local", "managed")),
    "keep_moved_volumes": Setting("swarm.volumes.keep_old"),
}
SPEC = {
    name: {"type": setting.type, **({"elements": "str"} if setting.type == "list" else {})}
    for name, setting in SETTINGS.items()
}


def is_setting(label: str) -> bool:
    """Whether a label of the cluster holds a setting."""
    return f"{label}.".startswith(KEPT)


def secret_texts(params: Json) -> dict[str, str]:
    """The content of the secret of each given option; "" for none. Raises ValueError."""
    key, options = params["acme_eab_key"], params["acme_dns_options"]
    texts = {} if key is None else {"acme_eab_key": key.strip()}
    if options is not None:
        for name, value in options.items():
            if not isinstance(value, (str, int, float)) or len(str(value).strip().splitlines()) != 1:
                raise ValueError(f"acme_dns_options: {name} must be one line of text")
        texts["acme_dns_options"] = "".join(f"{name}={str(options[name]).strip()}\n" for name in sorted(options))
    if params["notify"] is not None:
        texts["notify"] = "".join(f"{line}\n" for line in params["notify"])
    return texts


def apply(change: Plan, params: Json, secrets: dict[str, str]) -> bool:
    """Add the given options to a plan of the cluster's spec. Returns whether they change it. Raises ValueError."""
    given = {name: (it.label, it.text(params[name])) for name, it in SETTINGS.items() if params[name] is not None}
    given.update({name: (SECRETS[name], secret) for name, secret in secrets.items()})
    labels = dict(change.wanted.get("Labels") or {})
    for name, (label, _text) in given.items():
        if label in (params["labels"] or {}):
            raise ValueError(f"{name} and the label {label} are the same setting; remove one of them")
    differing = {name: entry for name, entry in given.items() if labels.get(entry[0], "") != entry[1]}
    for name, (label, text) in differing.items():
        change.before[name], change.after[name] = labels.pop(label, ""), text
        labels.update({label: text} if text else {})
        change.wanted["Labels"] = labels
    return bool(differing)

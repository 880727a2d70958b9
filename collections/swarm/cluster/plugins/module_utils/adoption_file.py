# Copyright: swarm.cluster contributors
# GNU General Public License v3.0 or later (see https://www.gnu.org/licenses/gpl-3.0.txt)
# SPDX-License-Identifier: GPL-3.0-or-later
"""The content of an export file: a Swarm's objects, and what only its hosts know. Only `survey_host` does I/O.

No API returns a secret, and `docker cp` gives 0 bytes. But the engine keeps the secrets of a running container in a
tmpfs below that container's folder, under their ids.
"""

from __future__ import annotations

import base64
import copy
import json
from collections.abc import Mapping
from pathlib import Path

from .adoption_data import Target
from .adoption_plan import check_secrets, plan_import
from .swarm_client.api.answers import Json
from .swarm_client.api.client import Client
from .swarm_client.api.schema import Node
from .swarm_client.resources.patch import read
from .swarm_client.rules.findings import Finding, Kind, Severity

FORMAT = 1
TASK_LABEL = "com.docker.swarm.task.id"
HOST = Kind("import-host", Severity.CONSENT, "a former hostname", "The export could not read a host with tasks.")
NETWORK = Kind("import-network", Severity.CONSENT, "a network", "A network and its services cannot be imported.")


def encode_secrets(values: Mapping[str, object]) -> dict[str, str]:
    """Return the values in Base64. Raises ValueError for one that YAML has converted, such as 012345 to 5349."""
    encoded = {}
    for name, value in values.items():
        # Ansible's b64decode returns the bytes that are not UTF-8 as surrogates.
        data = value.encode("utf-8", "surrogateescape") if isinstance(value, str) else value
        if isinstance(data, bytes):
            encoded[str(name)] = base64.b64encode(data).decode()
        elif data is not None:
            raise ValueError(
                f"the value of secret {name} is not a string, so YAML may have changed it; put it in quotes"
            )
    return encoded


def is_external(volume: Json) -> bool:
    """Return whether an engine's volume has a driver or options, which put its data elsewhere."""
    return volume.get("Driver", "local") != "local" or bool(volume.get("Options"))


def survey_host(client: Client) -> Json:
    """Read this host's volumes, and the secrets and anonymous volumes of its tasks. Raises ClientError, OSError."""
    info = client.get("/info")
    secrets, anonymous = {}, {}
    for listed in client.get("/containers/json", filters={"label": {TASK_LABEL: True}}):
        folder = Path(info["DockerRootDir"], "containers", listed["Id"], "mounts", "secrets")
        secrets.update({file.name: data for file in folder.glob("*") if (data := file.read_bytes())})
        if container := client.find(f"/containers/{listed['Id']}/json"):
            anonymous[listed["Labels"][TASK_LABEL]] = _find_anonymous(container)
    return {
        "node_id": read(info, "Swarm.NodeID") or "",
        "secrets": encode_secrets(secrets),
        "anonymous": anonymous,
        "volumes": {it["Name"]: {"external": is_external(it)} for it in client.get("/volumes")["Volumes"] or []},
    }


def _find_anonymous(container: Json) -> dict[str, str]:
    """Return the anonymous volumes that are not empty, by their folder in the container."""
    named = {mount.get("Source") for mount in read(container, "HostConfig.Mounts") or []}
    unnamed = [it for it in container["Mounts"] if it["Type"] == "volume" and it["Name"] not in named]
    return {it["Destination"]: it["Name"] for it in unnamed if any(Path(it["Source"]).glob("*"))}


def assemble_file(export: Json, surveys: list[Json], given: Mapping[str, str]) -> Json:
    """Return the file's content. `given` has the user's own values of secrets, in Base64."""
    export, secrets = copy.deepcopy(export), {}
    for survey in surveys:
        for secret in export["secrets"]:
            if secret["ID"] in survey["secrets"] and not secret.get("Templating"):  # a task has only its expansion
                secrets[secret["Name"]] = survey["secrets"][secret["ID"]]
        for task in export["tasks"]:
            if folders := survey["anonymous"].get(task["ID"]):
                task["Anonymous"] = folders
    return {"format": FORMAT, "export": export, "secrets": {**secrets, **given}}


def parse_file(text: bytes) -> Json:
    """Return the content of a decrypted file. Raises ValueError, which never quotes the file."""
    try:
        content = json.loads(text)
    except ValueError:
        content = None
    if not isinstance(content, dict) or content.get("format") != FORMAT or not {"export", "secrets"} <= content.keys():
        raise ValueError("it is not an export that this version of adopt.yml can read")
    return content


def rehearse_import(content: Json, surveys: list[Json]) -> list[Finding]:
    """Return the findings of an import on the same hosts, so that the user has them while the Swarm still runs."""
    export = content["export"]
    findings = list(check_secrets(export, content["secrets"]))
    for network in export["networks"]:
        if network["Driver"] != "overlay":
            fact = f"network {network['Name']} has the driver {network['Driver']}, but only overlays can be imported"
            findings.append(Finding(NETWORK, network["Name"], fact))
    volumes = {survey["node_id"]: survey["volumes"] for survey in surveys}
    nodes: dict[str, Node] = {}
    external = set()
    copies: dict[str, set[str]] = {}
    for node in export["nodes"]:
        name = node["Hostname"]
        traits: Node = node["Traits"]
        nodes[name] = {**traits, "ID": node["ID"]}
        if node["ID"] not in volumes and any(task["Hostname"] == name for task in export["tasks"]):
            findings.append(
                Finding(HOST, name, f"node {name} has tasks, but was not read", "Add it to swarm_adopt_hosts.")
            )
        for volume, about in volumes.get(node["ID"], {}).items():
            if about["external"]:
                external.add(volume)
            else:
                copies.setdefault(volume, set()).add(name)
    plan = plan_import(export, Target(nodes, copies, frozenset(external - copies.keys())), {}, None)
    return findings + plan.findings + [finding for service in plan.services.values() for finding in service.findings]

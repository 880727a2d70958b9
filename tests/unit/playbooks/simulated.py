"""An action plugin that replaces the collection's modules, so that playbooks run without hosts.

Each host is a JSON file in the folder $SIMULATED_HOSTS. The file says whether the host is dead, and holds its addresses
and its node, if any. A call changes these files as the module would change the host. The file `calls` logs every call.
"""

from __future__ import annotations

import json
import os
from pathlib import Path
from typing import Any

from ansible.errors import AnsibleConnectionFailure
from ansible.plugins.action import ActionBase
from ansible_collections.swarm.cluster.plugins.module_utils.swarm_client.rules import address_choice

FOLDER = Path(os.environ.get("SIMULATED_HOSTS", "."))
FACTS: dict[str, Any] = {
    "engine_path": "/usr/bin/dockerd",
    "engine_root": "/var/lib/docker",
    "engine_change": {"action": "", "live-restore": True},
    "package_manager": "apt",
    "containers": [],
    "agent": True,
    "platform": "3.11/x86_64",
    "user": "root",
    "login_user": "root",
    "default_route_address": "",
    "filters": [],
}


def load(name: str) -> dict[str, Any]:
    """Return a host's current state."""
    return json.loads((FOLDER / f"{name}.json").read_text())


def save(name: str, host: dict[str, Any]) -> None:
    """Write a host's state atomically, because tasks for other hosts read it concurrently."""
    new = FOLDER / f"{name}.{os.getpid()}"
    new.write_text(json.dumps(host))
    new.replace(FOLDER / f"{name}.json")


def nodes() -> list[dict[str, Any]]:
    """The cluster's nodes, in the format of swarm_info."""
    hosts = [json.loads(path.read_text()) for path in sorted(FOLDER.glob("*.json"))]
    return [
        {
            "id": host["node"], "hostname": host["hostname"], "address": host["hostname"], "role": host["role"],
            "availability": "active", "state": "down" if host["dead"] else "ready", "leader": False,
            "reachability": "reachable" if host["role"] == "manager" else "", "labels": {},
            "message": "", "agent": "0.10.0", "feature_level": 8, **host.get("summary", {}),
        }
        for host in hosts
        if host["node"]
    ]  # fmt: skip


def swarm_host_facts(name: str, host: dict[str, Any], arguments: dict[str, Any]) -> dict[str, Any]:
    """Facts with the address that the real module would choose."""
    addresses, hint = host["addresses"], arguments["reached_by"]
    takes_any = arguments.get("alone") or arguments.get("address_is_open")
    address, problem = address_choice.choose_address(addresses, arguments["address"], hint, bool(takes_any))
    facts = {**FACTS, **host["facts"], "hostname": host["hostname"], "address": address, "addresses": addresses}
    candidates = [address] if arguments["address"] else address_choice.sort_addresses(addresses.values(), hint, ())
    listed = nodes() if host["role"] == "manager" else []
    member = {"address": address, "data_path": address, "nodes": listed} if host["node"] else {}
    facts |= {"address_candidates": candidates, "reached_by": hint, "membership": member}
    facts |= {"manager": bool(arguments.get("manager")), "feature_level": host.get("level", 0)}
    facts["data_path_address"] = arguments["data_path_address"]
    own = [entry for entry in facts.get("findings", []) if not Path(entry.get("interpreter", "/none")).exists()]
    return {"ansible_facts": {"swarm_host": {**facts, "findings": own + ([problem] if problem else [])}}}


def swarm_netcheck(name: str, host: dict[str, Any], arguments: dict[str, Any]) -> dict[str, Any]:
    """Report that all probes arrive, but for the kinds in the host's `lost` and the addresses in its `unreached`."""
    if arguments["step"] == "start":
        save(name, {**host, "probing": arguments})
        return {}
    asked = host["probing"]
    if "candidates" in asked:
        own = set(asked["candidates"][name]) - set(host.get("unreached", ()))
        return {
            "report": {"arrived": [[it, mine] for its in asked["candidates"].values() for it in its for mine in own]}
        }
    peers = {peer: address for peer, address in asked["peers"].items() if peer != name}
    arrived = {kind: kind not in host.get("lost", ()) for kind in ("gossip", "vxlan", "encrypted")}
    report = {
        "name": name, "address": asked["peers"][name], "machine_id": name, "mtu": 1500, "encrypted": asked["encrypted"],
        "heard": {peer: {**arrived, "mtu": 1500, "sources": [address]} for peer, address in peers.items()},
        "on_link": dict.fromkeys(peers, host.get("on_link", [])),
        "tcp": {peer: {"2377": "open", "7946": "open"} for peer in (*peers, *asked["absent"])},
    }  # fmt: skip
    return {"report": report}


def swarm_info(name: str, host: dict[str, Any], arguments: dict[str, Any]) -> dict[str, Any]:
    """Report the host's cluster membership."""
    manager = bool(host["node"]) and host["role"] == "manager"
    found = nodes() if manager else []
    return {
        "local_state": "active" if host["node"] else "inactive", "control_available": manager, "node_id": host["node"],
        "cluster_id": "c1" if manager else "", "node_ids": [node["id"] for node in found], "nodes": found,
        "services": [], "feature_level": host.get("level", 0), **host.get("info", {}),
    }  # fmt: skip


def swarm_cluster(name: str, host: dict[str, Any], arguments: dict[str, Any]) -> dict[str, Any]:
    """Create the cluster or join it."""
    inside = bool(host["node"])
    if not inside:
        founds = arguments.get("state", "present") == "present"
        manager = founds or arguments["join_token"] == "manager-token"
        save(name, {**host, "node": f"id-{name}", "role": "manager" if manager else "worker"})
    return {"changed": not inside, "node_id": f"id-{name}"}


def swarm_join_token_info(name: str, host: dict[str, Any], arguments: dict[str, Any]) -> dict[str, Any]:
    """Return tokens from which swarm_cluster derives the role."""
    tokens = {"manager": "manager-token", "worker": "worker-token"}
    return {**tokens, "remote_addrs": ["manager:2377"], "published_ports": dict.fromkeys(tokens, "")}


def swarm_node_info(name: str, host: dict[str, Any], arguments: dict[str, Any]) -> dict[str, Any]:
    """Return nodes in the API's format, each with its summary."""
    wanted = arguments.get("name")
    return {
        "nodes": [
            {
                "ID": node["id"], "Description": {"Hostname": node["hostname"]}, "Summary": node,
                "Status": {"State": node["state"], "Addr": node["address"]}, "Spec": {"Availability": "active"},
            }
            for node in nodes()
            if not wanted or {node["id"], node["hostname"]} & set(wanted)
        ]
    }  # fmt: skip


def swarm_agent(name: str, host: dict[str, Any], arguments: dict[str, Any]) -> dict[str, Any]:
    """Return the next of the host's `agent_answers`."""
    answer, *later = host["agent_answers"] or [{}]
    save(name, {**host, "agent_answers": later})
    return {"actions": [], **answer}


def swarm_volume_info(name: str, host: dict[str, Any], arguments: dict[str, Any]) -> dict[str, Any]:
    """List the `volumes` of all hosts."""
    hosts = [json.loads(path.read_text()) for path in sorted(FOLDER.glob("*.json"))]
    return {
        "volumes": [
            {"name": it, "node_id": one["node"], "node": one["hostname"]}
            for one in hosts
            for it in one.get("volumes", ())
        ]
    }


def swarm_recovery(name: str, host: dict[str, Any], arguments: dict[str, Any]) -> dict[str, Any]:
    """Return a plan with the host's `refusals`."""
    plan = {"nodes": [{"id": it} for it in arguments["nodes"]], "refusals": host.get("refusals", []), "lines": ["plan"]}
    return {"plan": plan, "lines": [], "services": []}


def swarm_quorum(name: str, host: dict[str, Any], arguments: dict[str, Any]) -> dict[str, Any]:
    """Return the host's `report`, or that of its `backup`. No lost node comes back."""
    return {"report": host["backup" if "backup" in arguments else "report"], "lost": arguments.get("lost", [])}


def swarm_problem_info(name: str, host: dict[str, Any], arguments: dict[str, Any]) -> dict[str, Any]:
    """List the `problems` and the `advice` of all hosts."""
    hosts = [json.loads(path.read_text()) for path in sorted(FOLDER.glob("*.json"))]
    return {key: [entry for one in hosts for entry in one.get(key, ())] for key in ("problems", "advice")}


def swarm_duty_info(name: str, host: dict[str, Any], arguments: dict[str, Any]) -> dict[str, Any]:
    """Return the host's `cluster_duties` or `host_duties`."""
    return {"since": arguments.get("since", "0.10"), "duties": host.get(f"{arguments.get('of', 'cluster')}_duties", [])}


def swarm_export_info(name: str, host: dict[str, Any], arguments: dict[str, Any]) -> dict[str, Any]:
    """Return an empty export."""
    return {"export": {}}


def swarm_export_host_info(name: str, host: dict[str, Any], arguments: dict[str, Any]) -> dict[str, Any]:
    """Return an empty survey."""
    return {"host": {}}


ANSWERS = {
    function.__name__: function
    for function in (
        swarm_host_facts, swarm_info, swarm_cluster, swarm_join_token_info, swarm_agent, swarm_node_info,
        swarm_volume_info, swarm_recovery, swarm_problem_info, swarm_netcheck, swarm_quorum, swarm_export_info,
        swarm_export_host_info, swarm_duty_info,
    )
}  # fmt: skip
"""Modules with simulated behaviour. Calls of other modules are only logged."""


class ActionModule(ActionBase):
    """The entry point that Ansible loads."""

    def run(self, tmp: str | None = None, task_vars: dict[str, Any] | None = None) -> dict[str, Any]:
        """Simulate the module on the host. A dead host raises a connection failure."""
        assert task_vars is not None
        module = self._task.action.rsplit(".", 1)[-1]
        name = self._task.delegate_to or task_vars["inventory_hostname"]
        host = load(name)
        call = {"host": name, "module": module, "arguments": dict(self._task.args), "become": self._task.become}
        with open(FOLDER / "calls", "a") as calls:
            calls.write(json.dumps(call, default=str) + "\n")
        if host["dead"]:
            raise AnsibleConnectionFailure(f"{name}: No route to host")
        if module in host.get("failing", ()):
            return {"failed": True, "msg": f"{module} has failed"}
        answer = ANSWERS.get(module, lambda *_: {})
        return {"changed": False, **answer(name, host, self._task.args)}

# Copyright: swarm.cluster contributors
# GNU General Public License v3.0 or later (see https://www.gnu.org/licenses/gpl-3.0.txt)
# SPDX-License-Identifier: GPL-3.0-or-later
"""Filters that evaluate the facts of all hosts together. The decision logic is in module_utils."""

from __future__ import annotations

import time

from ansible.errors import AnsibleFilterError
from ansible_collections.swarm.cluster.plugins.module_utils import netcheck
from ansible_collections.swarm.cluster.plugins.module_utils.membership import explain_reset_refusal, membership_plan
from ansible_collections.swarm.cluster.plugins.module_utils.path_findings import path_findings
from ansible_collections.swarm.cluster.plugins.module_utils.path_plan import admitted, path_plan
from ansible_collections.swarm.cluster.plugins.module_utils.preflight import (
    containers_notice,
    fleet_findings,
    public_notice,
)
from ansible_collections.swarm.cluster.plugins.module_utils.swarm_client.api.errors import ClientError
from ansible_collections.swarm.cluster.plugins.module_utils.swarm_client.operations import quorum_plan
from ansible_collections.swarm.cluster.plugins.module_utils.swarm_client.resources import cluster
from ansible_collections.swarm.cluster.plugins.module_utils.swarm_client.rules.hosts import check_manager_count
from ansible_collections.swarm.cluster.plugins.plugin_utils.agents import agent_problems
from ansible_collections.swarm.cluster.plugins.plugin_utils.variables import (
    local_path,
    node_settings,
    variable_findings,
)


def findings_text(findings):
    """Findings as readable lines, all hosts in one text."""
    lines = []
    for host, entries in findings.items():
        for entry in entries:
            lines += [
                f"{host}: {entry['check']}",
                f"    found   {entry['found']}",
                f"    wanted  {entry['wanted']}",
                f"    fix     {entry['fix']}",
            ]
    return "\n".join(lines)


def all_findings(facts, accepted=(), now=None):
    """Combine each host's own findings with the cross-host ones. Takes facts by host, returns findings by host."""
    between = fleet_findings(facts, time.time() if now is None else now)
    joined = {
        name: [entry for entry in [*values["findings"], *between[name]] if entry["check"] not in accepted]
        for name, values in facts.items()
    }
    return {name: findings for name, findings in joined.items() if findings}


def containers_text(facts):
    """Describe the effect on running containers, one line per affected host. Takes facts by host."""
    notices = {name: containers_notice(values) for name, values in facts.items()}
    return [f"{name}: {notice}" for name, notice in notices.items() if notice]


def public_text(facts):
    """Return one line per host whose container traffic uses a public network. Takes facts by host."""
    notices = {name: public_notice(values) for name, values in facts.items()}
    return [f"{name}: {notice}" for name, notice in notices.items() if notice]


def cluster_text(info, host):
    """Summarize a cluster's nodes and services, and suggest a next command. `info` is swarm_info's result on `host`."""
    if not info.get("nodes"):
        return (
            f"{host} is not in a cluster"
            if not info.get("cluster_id")
            else f"cluster {info['cluster_id']} has no nodes"
        )
    managers = sum(node["role"] == "manager" for node in info["nodes"])
    lines = [f"cluster {info['cluster_id']}: {len(info['nodes'])} nodes, {managers} of them managers"]
    rows = [
        (
            node["hostname"],
            node["address"],
            ("leader" if node["leader"] else node["role"]) if node["reachability"] != "unreachable" else "unreachable",
            node["state"],
            node["availability"],
        )
        for node in info["nodes"]
    ]
    rows += [
        ("service " + service["name"], service["image"], f"{service['running']}/{service['desired']}", service["mode"],
         " ".join(service["ports"]))
        for service in info.get("services", [])
    ]  # fmt: skip
    widths = [max(len(row[column]) for row in rows) for column in range(len(rows[0]))]
    lines += [
        "  " + "  ".join(text.ljust(width) for text, width in zip(row, widths, strict=True)).rstrip() for row in rows
    ]
    lines += [f"  router on {it['hostname']}: {it['state']} {it['error']}".rstrip() for it in info.get("routers", [])]
    return "\n".join(
        [*lines, f"next: on {host}, docker --context swarm service create --name hello alpine ping 127.0.0.1"]
    )


def named_node(nodes, name, hosts):
    """Resolve a name to a node; see swarm_client.resources.cluster.named_node."""
    try:
        return cluster.named_node(nodes, name, hosts)
    except ClientError as error:
        raise AnsibleFilterError(str(error)) from None


def adoption_text(plan):
    """A result of swarm_import in check mode, as readable lines."""
    parts = (
        ("Planned (apply with -e swarm_adopt_apply=true):", plan.get("actions")),
        ("Skipped:", plan.get("left_out")),
        ("Conflicts, left unchanged:", plan.get("conflicts")),
    )
    lines = [line for title, entries in parts if entries for line in (title, *(f"  {entry}" for entry in entries))]
    return lines or ["Nothing to import: all objects already exist."]


class FilterModule:
    """The filter plugin's entry point."""

    def filters(self):
        """Return the filters by name."""
        return {
            "adoption_text": adoption_text,
            "agent_problems": agent_problems,
            "all_findings": all_findings,
            "cluster_text": cluster_text,
            "containers_text": containers_text,
            "findings_text": findings_text,
            "local_path": local_path,
            "manager_warning": check_manager_count,
            "membership_plan": membership_plan,
            "named_node": named_node,
            "namesake_warnings": cluster.namesake_warnings,
            "netcheck_findings": netcheck.evaluate,
            "netcheck_text": netcheck.report_text,
            "node_settings": node_settings,
            "path_admitted": admitted,
            "path_findings": path_findings,
            "path_plan": path_plan,
            "public_text": public_text,
            "quorum_plan": quorum_plan.make_plan,
            "reset_refusal": explain_reset_refusal,
            "variable_findings": variable_findings,
        }

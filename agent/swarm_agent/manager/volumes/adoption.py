"""Finds the first owner of a volume from the hosts' answers to its survey.

A node that is down cannot answer, so its last report counts. So does a task that may be creating the volume now.
"""

from __future__ import annotations

from collections.abc import Container

from msgspec.structs import replace

from swarm_agent.manager.predicates import node_is_lost, occupies_node
from swarm_agent.model.objects import Node, Task
from swarm_agent.model.volume.volume_messages import DataOrigin, Found
from swarm_agent.model.volume.volumes import Volume, VolumeState
from swarm_agent.store.tx import Tx
from swarm_agent.store.view import Reader

from .records import found_anywhere, hostname, measured, report_of, with_new_data

SHOWN = 10  # hosts in one message


def silent_nodes(view: Reader, volume: Volume, current: Container[str]) -> list[str]:
    """The nodes whose answer is outstanding. `current`: the nodes whose stored report was sent to this leader."""
    asked = (node.id for node in view.all(Node) if not node_is_lost(node))
    return [id_ for id_ in asked if id_ not in current or volume.survey not in report_of(view, id_).surveyed]


def decide(view: Tx, volume: Volume) -> Volume | None:
    """The record after a complete survey; None if no host has or had such a volume."""
    found = found_anywhere(view, volume.name)
    hosts = _hosts_with(view, volume.name, found)
    if any(it.external for it in found.values()) and all(it.external or not it.exists for it in found.values()):
        return replace(volume, state=VolumeState.EXTERNAL, survey="", hold="")
    if not hosts and not found:
        return None
    if len(hosts) == 1 and is_newest(hosts[0], found):
        there = found.get(hosts[0])
        may_create = there is None and not node_is_lost(view.get(Node, hosts[0]))
        return with_new_data(view, volume, hosts[0], DataOrigin.CREATE if may_create else DataOrigin.ADOPT)
    return replace(volume, state=VolumeState.AMBIGUOUS, hold=choices(view, volume))


def _hosts_with(view: Reader, name: str, found: dict[str, Found]) -> list[str]:
    using = {task.node_id for task in view.find(Task, volume=name) if occupies_node(task)}
    return sorted(using.union(node_id for node_id, it in found.items() if it.exists))


def is_newest(node_id: str, found: dict[str, Found]) -> bool:
    """Whether no marker tells of newer data. Markers outlive a record if the store was restored from a backup."""
    generations = {id_: it.marker.generation for id_, it in found.items() if it.marker is not None}
    return generations.get(node_id, 0) >= max(generations.values(), default=0)


def choices(view: Reader, volume: Volume) -> str:
    """Why the cluster does not adopt the volume, with the copies to choose from."""
    name, found = volume.name, found_anywhere(view, volume.name)
    hosts = sorted(_hosts_with(view, name, found), key=lambda node_id: hostname(view, node_id))
    listed = ", ".join(_describe(view, name, node_id, found.get(node_id)) for node_id in hosts[:SHOWN])
    if len(hosts) > 1:
        problem = f"{len(hosts)} hosts have a volume {name}: {listed}"
    elif hosts:
        problem = (
            f"volume {name} on {listed} may not be the newest, because another host also had a volume of this name"
        )
    else:
        return (
            f"no host has volume {name} now, but a host had it before; see: swarm volume inspect {name}; "
            f"to start without data, run: swarm volume adopt {name} NODE --empty --force"
        )
    return f"{problem}; choose with: swarm volume adopt {name} NODE"


def _describe(view: Reader, name: str, node_id: str, found: Found | None) -> str:
    notes = [measured(found)]
    if node_is_lost(view.get(Node, node_id)):
        notes.append("down")
    elif any(task.node_id == node_id and occupies_node(task) for task in view.find(Task, volume=name)):
        notes.append("in use")
    return f"{hostname(view, node_id)} ({', '.join(notes)})"

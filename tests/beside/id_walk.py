"""Follows every id in a cluster's answers, as proxies and dashboards do.

An id is recognised by its form, not by its field, so a new field is covered too. It *resolves* as each kind of object
whose inspect call finds it. It is also *listed* if that kind's list has the same id, which tools use to join answers.
"""

from __future__ import annotations

import re
from collections import defaultdict
from collections.abc import Iterator
from functools import cache
from typing import Any

from swarm_client.api.client import Client

ID = re.compile(r"[0-9a-z]{25}|(sha256:)?[0-9a-f]{64}")
KINDS = {
    **{kind: (f"/{kind}s", f"/{kind}s/{{}}") for kind in ("node", "service", "task", "secret", "config", "network")},
    "container": ("/containers/json", "/containers/{}/json"),
    "image": ("/images/json", "/images/{}/json"),
}


def find_ids(value: Any, place: str) -> Iterator[tuple[str, str]]:
    """Yield the place and value of each id in an answer, also of those that are keys."""
    if isinstance(value, dict):
        for key, item in value.items():
            yield from find_ids(key, f"{place}.KEY")
            yield from find_ids(item, f"{place}.{ID.sub('*', key)}")
    elif isinstance(value, list):
        for item in value:
            yield from find_ids(item, place)
    elif isinstance(value, str) and ID.fullmatch(value):
        yield place, value


def walk(client: Client, events: list[dict[str, Any]]) -> dict[str, set[frozenset[str]]]:
    """Return, for each place in the answers of one host, the ways in which its ids resolve."""
    answers = [(path, client.optional(path)) for path in ("/info", "/swarm", "/volumes", "/system/df")]
    answers += [(f"event {event['Type']} {event['Action']}", event) for event in events]
    listed = {}
    for kind, (list_path, inspect_path) in KINDS.items():
        objects = client.optional(list_path) or []
        listed[kind] = {item.get("ID") or item["Id"] for item in objects}
        answers.append((list_path, objects))
        answers += [(inspect_path, client.find(inspect_path.format(id_), verbose=True)) for id_ in listed[kind]]

    @cache
    def resolve(id_: str) -> frozenset[str]:
        found = {kind for kind, (_list, path) in KINDS.items() if client.optional(path.format(id_))}
        return frozenset(found | {f"listed {kind}" for kind in KINDS if id_ in listed[kind]})

    places = defaultdict(set)
    for name, answer in answers:
        for place, id_ in find_ids(answer, name):
            places[place].add(resolve(id_))
    return places


def compare(real: dict[str, set[frozenset[str]]], ours: dict[str, set[frozenset[str]]]) -> Iterator[str]:
    """Yield each place where Swarm's ids lead further than ours."""
    for place, ways in sorted(real.items()):
        own = ours.get(place, {frozenset()})
        is_each_as_good = all(any(way <= mine for way in ways) for mine in own)
        is_each_matched = all(any(way <= mine for mine in own) for way in ways)
        if not (is_each_as_good and is_each_matched):
            yield f"{place}: real {sorted(map(sorted, ways))} ours {sorted(map(sorted, ours.get(place, ())))}"

"""Tells whether a service has got an update whose answer was lost. A second update would run a job again. No I/O."""

from __future__ import annotations

from collections.abc import Iterator

from ...api.errors import ClientError
from ...api.parts import image_of
from ...api.schema import Service, ServiceSpec
from ..progress import is_rolled_back


def has_taken_spec(before: Service | None, spec: ServiceSpec, now: Service | None) -> bool:
    """Return whether `spec` has turned the service `before` into `now`. Raises ClientError if another client has
    changed the service, because that hides the answer."""
    if now is None:
        return False
    if before is None:
        is_ours = image_of(now["Spec"]) == image_of(spec)
    elif is_rolled_back(now) and now["UpdateStatus"].get("StartedAt") != before.get("UpdateStatus", {}).get(
        "StartedAt"
    ):
        return True  # the update has failed already, which the rollout reports
    elif now["Spec"] == before["Spec"]:
        return False
    else:
        is_ours = _has_changes(before["Spec"], spec, now["Spec"])
    if not is_ours:
        raise ClientError(
            f"cannot tell whether service {spec['Name']} was updated before the manager was lost, because it has "
            f"other changes now; deploy again"
        )
    return True


def _has_changes(old_spec: ServiceSpec, sent_spec: ServiceSpec, present_spec: ServiceSpec) -> bool:
    """Return whether the present spec has the sent changes. The agent adds defaults, and gives networks their ids."""
    old, sent, present = (dict(_list_values(spec)) for spec in (old_spec, sent_spec, present_spec))
    changed = [path for path in old.keys() | sent.keys() if old.get(path) != sent.get(path)]
    literal = [path for path in changed if sent.get(path) and not ("Networks" in path and path[-1] == "Target")]
    has_moved = any(present.get(path) != old.get(path) for path in changed)
    return has_moved and all(present.get(path) == sent[path] for path in literal)


def _list_values(value: object, path: tuple[object, ...] = ()) -> Iterator[tuple[tuple[object, ...], object]]:
    """Yield each plain value of a document with its path."""
    if isinstance(value, dict | list):
        for key, inner in value.items() if isinstance(value, dict) else enumerate(value):
            yield from _list_values(inner, (*path, key))
    else:
        yield path, value

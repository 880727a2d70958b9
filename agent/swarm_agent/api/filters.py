"""The `filters` parameter of list requests.

It is JSON in one of two forms: `{"name": {"web": true}}` or the older `{"name": ["web"]}`. An object must match at
least one value of every filter, and all values of a label filter.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping

import msgspec

from swarm_agent.model.errors import BadRequest, ClusterError

from .message import Request

Filters = dict[str, list[str]]

PRUNE_FILTERS = ("label", "label!", "until")

_DECODER = msgspec.json.Decoder(dict[str, dict[str, bool] | list[str]] | None)


def parse_filters(request: Request, accepted: Collection[str] | None) -> Filters:
    """The request's filters. Raises BadRequest for malformed JSON, and for filters not in `accepted`, if given."""
    try:
        given = _DECODER.decode(request.query.get("filters") or "null") or {}
    except (msgspec.DecodeError, UnicodeError):
        raise BadRequest("invalid filter") from None
    for name in given:
        if accepted is not None and name not in accepted:
            raise BadRequest(f"invalid filter '{name}'")
    return {name: list(values) for name, values in given.items()}


def is_in(value: str, wanted: list[str] | None) -> bool:
    """Whether the filter is empty or contains `value`."""
    return not wanted or value in wanted


def has_prefix(value: str, wanted: list[str] | None) -> bool:
    """Whether the filter is empty or contains a prefix of `value`."""
    return not wanted or value.startswith(tuple(wanted))


def has_labels(labels: Mapping[str, str], wanted: list[str] | None) -> bool:
    """Whether the labels match every KEY or KEY=VALUE. A key without a value matches any value."""
    for item in wanted or ():
        key, equals, value = item.partition("=")
        if key not in labels or (equals and value and labels[key] != value):
            return False
    return True


def check_words(filters: Filters, name: str, words: Collection[str]) -> list[str]:
    """Return a filter's values in lower case. Raises ClusterError (500, as in Swarm) for a value not in `words`."""
    given = [value for value in filters.get(name, ()) if value]
    for value in given:
        if value.lower() not in words:
            raise ClusterError(f"Invalid {name} filter: '{value}'")
    return [value.lower() for value in given]

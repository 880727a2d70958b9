"""The next version of an image's record: what the hosts' reports say about it, and who must keep its spares. Pure.

Reports are unchecked. A worker's word counts for an image id, which every receiver verifies, but not for the meaning
of a name, and not against a manager's. A node without a report keeps what the record says of it. So a new leader and a
restarted agent change nothing.
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from dataclasses import dataclass

from msgspec.structs import replace

from swarm_agent.images.platforms import can_run
from swarm_agent.images.references import digest_in
from swarm_agent.model.host.disks import disk_is_short
from swarm_agent.model.image.image_copies import LOCAL, REGISTRY, SPARES, ImageRecord, ImageReport, ObservedImage
from swarm_agent.model.objects import Node
from swarm_client.rules.words import to_one_line

MAX_ENGINES = 8  # that a record names; more would only cause writes
MAX_FAILED = 4  # storage hosts; then the fault is probably the source's, and these keep trying
MAX_ERROR = 300  # characters
_ID = re.compile(r"sha256:[0-9a-f]{64}")


@dataclass
class ImagePlanner:
    """One pass. `stamp` identifies the needed images. Without `sharing`, no new storage host is named."""

    nodes: Mapping[str, Node]
    reports: Mapping[str, ImageReport]
    stamp: str
    sharing: bool = True

    def __post_init__(self) -> None:
        self._ready = {it.id for it in self.nodes.values() if it.status.state == "ready"}
        self._managers = {it.id for it in self.nodes.values() if it.spec.role == "manager"}
        self._reports = {id_: report for id_, report in self.reports.items() if id_ in self.nodes}
        self._surveyed = {id_ for id_, report in self._reports.items() if report.found is not None}
        answered = {id_ for id_, report in self._reports.items() if report.stamp == self.stamp}
        self._all_looked = self._managers & self._ready <= answered
        self._seen: dict[str, dict[str, ObservedImage]] = {}  # by key and node
        for node_id, report in sorted(self._reports.items()):
            for key, observed in (report.found or {}).items():
                if _ID.fullmatch(observed.image) and 0 <= observed.built < 2**40:
                    self._seen.setdefault(key, {})[node_id] = observed

    def next(self, record: ImageRecord) -> ImageRecord:
        seen = self._seen.get(record.id, {})
        if not (record.checked or self._all_looked or self._managers & seen.keys()):
            return record
        record = replace(record, checked=True, origin=self._origin(record, seen))
        if record.origin != LOCAL:
            return replace(record, image="", architecture="", built=0, engines=[], keepers=[], spares=[], errors={})
        return self._assign(self._count(self._identify(record, seen), seen))

    def _origin(self, record: ImageRecord, seen: Mapping[str, ObservedImage]) -> str:
        """In doubt an image is local: a needless spare costs only space."""
        digest = digest_in(record.reference)
        of_managers = {it.origin for node_id, it in seen.items() if node_id in self._managers}
        of_all = {it.origin for it in seen.values()}
        settled = {record.origin} if digest or record.origin == LOCAL or LOCAL not in of_all else set()
        for opinions in (of_managers, settled, of_all):
            if verdict := next((it for it in (LOCAL, REGISTRY) if it in opinions), ""):
                return verdict
        return LOCAL if any(digest in ("", it.image) for it in seen.values()) else ""

    def _identify(self, record: ImageRecord, seen: Mapping[str, ObservedImage]) -> ImageRecord:
        """Set the id. A name gets an older image only if a manager has retagged it, not when the newer one is lost."""
        on_managers = {node_id: it for node_id, it in seen.items() if node_id in self._managers}
        if digest := digest_in(record.reference):
            trusted = [it for it in on_managers.values() if it.image == digest]
            plausible = [it for it in seen.values() if it.image == digest]
        else:
            ids = [it.image for it in seen.values()]
            trusted = [
                it for node_id, it in on_managers.items() if it.built > record.built or node_id in record.engines
            ]
            plausible = [it for node_id, it in seen.items() if node_id in on_managers or ids.count(it.image) > 1]
        if not trusted and not record.image:
            trusted = plausible
        best = max(trusted, key=lambda it: (it.built, it.image == record.image), default=None)
        if best is None:
            return record
        if best.image != record.image:
            record = replace(record, engines=[], spares=[], errors={})
        return replace(record, image=best.image, architecture=to_one_line(best.architecture, 32), built=best.built)

    def _count(self, record: ImageRecord, seen: Mapping[str, ObservedImage]) -> ImageRecord:
        """Note who has the image. An error keeps its first text, because its numbers change with each attempt."""
        having = {node_id for node_id, it in seen.items() if record.image in ("", it.image)}
        having |= {it for it in record.engines if it in self.nodes and it not in self._surveyed}
        engines = sorted(having, key=lambda it: (it not in self._ready, it not in self._managers, it))[:MAX_ENGINES]
        keepers = [it for it in record.keepers if it in self.nodes]
        if not any(it in self._ready and self._has_spare(record, it) for it in keepers):
            # A restored backup may name other storage hosts than those that are left.
            others = [it for it in sorted(self._reports) if it not in keepers and self._has_spare(record, it)]
            keepers += others[:SPARES]
        spares = [it for it in keepers if self._has_spare(record, it)]
        lacking = [it for it in keepers if it not in spares]
        errors = {it: text for it in lacking if (text := self._error(record, it))}
        return replace(record, engines=sorted(engines), keepers=sorted(keepers), spares=sorted(spares), errors=errors)

    def _has_spare(self, record: ImageRecord, node_id: str) -> bool:
        report = self._reports.get(node_id)
        return node_id in record.spares if report is None else bool(record.image) and record.image in report.spares

    def _error(self, record: ImageRecord, node_id: str) -> str:
        known, report = record.errors.get(node_id, ""), self._reports.get(node_id)
        text = known if report is None else to_one_line(report.errors.get(record.image, "")[:MAX_ERROR], MAX_ERROR)
        return text and (known or text)

    def _assign(self, record: ImageRecord) -> ImageRecord:
        """Name the best hosts. A former one gives its spare up only when these have theirs. One that fails keeps
        trying while it would be among the best, so that it is not named and dropped in turns."""
        if not (record.image and self.sharing and self._ready.intersection((*record.engines, *record.spares))):
            return record
        pool = self._ready if len(record.errors) < MAX_FAILED else self._ready.intersection(record.keepers)
        ranked = sorted(pool, key=lambda it: self._rank(record, self.nodes[it]))
        best = [it for it in ranked if it not in record.errors][:SPARES]
        if len(best) == SPARES and set(best) <= set(record.spares):
            keepers = set(ranked[: ranked.index(best[-1]) + 1])
        else:
            keepers = {*best, *record.spares, *(it for it in record.errors if it in self._ready)}
        errors = {it: text for it, text in record.errors.items() if it in keepers}
        return replace(record, keepers=sorted(keepers), spares=sorted(keepers & set(record.spares)), errors=errors)

    def _rank(self, record: ImageRecord, node: Node) -> tuple[bool | str, ...]:
        """Smaller is better. Ties go to the same hosts for all images, so that their spares share layers."""
        lacks = node.id not in record.spares
        return (
            node.spec.availability == "drain",
            lacks and disk_is_short(node),
            not can_run(node.description.platform.architecture, record.architecture),
            node.id not in self._managers,
            lacks,
            node.id not in record.keepers,
            node.id,
        )

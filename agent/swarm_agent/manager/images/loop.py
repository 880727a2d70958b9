"""Keeps a record of each needed image on the leader, and tells the hosts what follows from the records."""

from __future__ import annotations

import asyncio
from collections.abc import Sequence

from swarm_agent.manager.feeds import Feed, HostReports
from swarm_agent.manager.reconcile.single_loop import SingleLoop
from swarm_agent.model.image.image_copies import ImageOrders, ImageRecord, ImageReport, key_of, stamp_of
from swarm_agent.model.image.images import BUILDS
from swarm_agent.model.objects import Cluster, Node, Service
from swarm_agent.model.stack.deployments import Deployment
from swarm_agent.model.stack.previews import Preview, PreviewSetup
from swarm_agent.model.stack.releases import Release
from swarm_agent.store.store import Store
from swarm_agent.store.tx import Tx
from swarm_agent.store.view import Change, Reader

from .locations import is_sharing, needed, needs_of, record_of
from .planning import ImagePlanner

PAUSE = 0.2  # seconds between passes, so that no host floods the raft log
REST = 10  # and this many times as long as the planning took


def orders_for(view: Reader, node: Node) -> ImageOrders:
    keep = {it.image: it.reference for it in sorted(view.find(ImageRecord, node_id=node.id), key=lambda it: it.id)}
    recorded = sorted(it.id for it in view.all(ImageRecord))
    previewed = sorted(key_of(BUILDS + it.id) for it in view.all(PreviewSetup))
    previews = sorted(key_of(BUILDS + it.id) for it in view.all(Preview) if not it.is_removed)
    return ImageOrders(needed=recorded, keep=keep, previewed=previewed, previews=previews)


def _changes_orders(view: Reader, change: Change) -> bool:
    kind, old, new = change
    if kind is not ImageRecord:
        return True
    return old is None or new is None or (old.image, old.keepers) != (new.image, new.keepers)


FEED = Feed(kinds=(ImageRecord, Preview, PreviewSetup), compute=orders_for, matters=_changes_orders)


class ImageLoop(SingleLoop):
    """The only writer of `ImageRecord`."""

    NAME = "images"
    KINDS = (Node, Cluster)

    def __init__(self, store: Store, reports: HostReports) -> None:
        super().__init__(store)
        self._reports = reports
        reports.listen(ImageReport, lambda _: self.wake())

    def concerns(self, change: Change) -> bool:
        if change.kind is Service and change.old is None:
            view = self._store.view()
            return any(record_of(view, image) is None for image in needs_of(change.new) if image)
        if change.kind is ImageRecord:  # a new service may have found the record while a pass was deleting it
            return change.new is None
        if change.kind in (Service, Deployment, Release):
            return needs_of(change.old) != needs_of(change.new)
        return super().concerns(change)

    async def reconcile(self) -> None:
        view, clock = self._store.view(), asyncio.get_running_loop().time
        began, images = clock(), needed(view)
        nodes = {node.id: node for node in view.all(Node)}
        planner = ImagePlanner(nodes, self._reports.latest(ImageReport), stamp_of(images), is_sharing(view))
        old = {record.id: record for record in view.all(ImageRecord)}
        new = {key: planner.next(old.get(key) or ImageRecord(id=key, reference=it)) for key, it in images.items()}
        took = clock() - began

        def write(tx: Tx, keys: Sequence[str]) -> None:
            for key in keys:
                if key not in new:
                    tx.delete(ImageRecord, key)
                else:
                    (tx.update if key in old else tx.create)(new[key])

        if changed := [key for key in new | old if old.get(key) != new.get(key)]:
            await self._store.update_in_parts(changed, write)
        await asyncio.sleep(max(PAUSE, REST * took))

"""The loop that sends notifications. Every manager runs it, because a lost quorum leaves no leader to report it.

The leader stores an alert before it sends it, and marks it afterwards. So a message is repeated only if the leader is
lost between the two. Each receiver has its own task, and none waits for another.

No error says reliably whether a receiver is down or refuses one message. So from the second failure on, a short notice
follows each attempt. If the receiver takes that, the message is given up.
"""

from __future__ import annotations

import asyncio
import logging
import time
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass, field
from functools import partial
from typing import Protocol

from msgspec.structs import replace

from swarm_agent.manager.control.notifications import configured
from swarm_agent.manager.images import tags
from swarm_agent.manager.reconcile.single_loop import SingleLoop
from swarm_agent.model import times
from swarm_agent.model.errors import ClusterError
from swarm_agent.model.notification.notifications import REFUSED, AlertReceiver
from swarm_agent.model.notification.notify_settings import NotifySettings, ReceiverAddress
from swarm_agent.model.objects import Cluster, Node
from swarm_agent.status.previews import is_of_preview
from swarm_agent.status.receivers import KIND
from swarm_agent.status.schema import Problem
from swarm_agent.status.services import host_name
from swarm_agent.status.tracker import OverviewTracker
from swarm_agent.store.store import Store
from swarm_agent.store.tx import Tx
from swarm_agent.store.view import View
from swarm_agent.system.background import end

from . import sending
from .alerts import Alerts, AlertWatch, delivered, is_owed, key_of
from .messages import Notification, instead_of, write, write_outdated
from .redaction import Redactor

log = logging.getLogger(__name__)

LOOK_EVERY, BEAT_EVERY = 10.0, 60.0
FIRST_RETRY, LAST_RETRY = 10.0, 600.0
OUTDATED_EVERY, WEEK = 3600.0, 7 * 86400.0
PAUSE_FACTOR = 50  # the search for problems may use 1/50 of the time

Send = Callable[[ReceiverAddress, Notification | None], Awaitable[str]]


class NotifyingManager(Protocol):
    store: Store
    node_id: str

    @property
    def liveness(self) -> Callable[[str], bool | None]: ...
    @property
    def is_leader(self) -> bool: ...
    @property
    def leader_addr(self) -> str: ...


@dataclass
class _Delivery:
    """This manager's dealings with one address."""

    task: asyncio.Task[None] | None = None
    not_before: float = 0.0
    pause: float = FIRST_RETRY
    outdated_not_before: float = 0.0
    quorum: Alerts = field(default_factory=dict)  # the store cannot take these


class Notifier(SingleLoop):
    NAME = "notifications"
    KINDS = (Cluster,)

    def __init__(self, manager: NotifyingManager, send: Send = sending.send) -> None:
        super().__init__(manager.store, retry=LOOK_EVERY)
        self._manager, self._send = manager, send
        self._settings = NotifySettings()
        self._deliveries: dict[str, _Delivery] = {}
        self._watch: AlertWatch | None = None  # while this manager leads
        self._quorum = AlertWatch()

    async def stop(self) -> None:
        await super().stop()
        await end(*(delivery.task for delivery in self._deliveries.values()))

    async def reconcile(self) -> None:
        view, now = self._store.view(), asyncio.get_running_loop().time()
        try:
            self._settings, addresses = configured(view)
        except ValueError:  # the page shows it
            addresses = []
        await self._keep_only({one.id for one in addresses})
        if not addresses:
            self.every, self._watch, self._quorum = None, None, AlertWatch()
            return
        spent = await self._look(view, now)
        self.every = max(min(LOOK_EVERY, self._settings.after / 4), spent * PAUSE_FACTOR)
        for address in addresses:
            delivery = self._deliveries.setdefault(address.id, _Delivery())
            if delivery.task is None or delivery.task.done():
                delivery.task = asyncio.create_task(self._serve(address, delivery, addresses), name=address.name)

    async def _keep_only(self, ids: set[str]) -> None:
        def forget(tx: Tx) -> None:
            for id_ in {one.id for one in tx.all(AlertReceiver)} - ids:
                tx.delete(AlertReceiver, id_)

        await end(*(self._deliveries.pop(id_).task for id_ in self._deliveries.keys() - ids))
        if self._manager.is_leader and any(one.id not in ids for one in self._store.view().all(AlertReceiver)):
            await self._store.update(forget)

    async def _look(self, view: View, now: float) -> float:
        """Show the watches the current problems. Returns the processor time that their search took."""
        alerted = [key for delivery in self._deliveries.values() for key in delivery.quorum]
        self._quorum.see(self._without_leader(view, has_told=bool(alerted)), alerted, now, self._settings.after)
        if not self._manager.is_leader:
            self._watch = None
            return 0.0
        tracker, spent, began = OverviewTracker(""), 0.0, time.thread_time()
        for _ in tracker.load_summary(view, now=time.time_ns(), has_leader=True):
            spent += time.thread_time() - began
            await asyncio.sleep(0)
            began = time.thread_time()
        self._watch = self._watch or AlertWatch()
        alerted = [key for one in view.all(AlertReceiver) for key in one.alerts]
        problems = [it for it in tracker.single_problems() if not is_of_preview(view, it)]
        self._watch.see(problems, alerted, now, self._settings.after)
        return spent + time.thread_time() - began

    def _without_leader(self, view: View, *, has_told: bool) -> list[Problem]:
        """Of the managers that reach each other, the one with the lowest id reports it."""
        if self._manager.leader_addr:
            return []
        own, managers = self._manager.node_id, {node.id for node in view.find(Node, manages="yes")}
        reached = {own, *filter(self._manager.liveness, managers)}
        if own != min(reached) and not has_told:
            return []
        missing = ", ".join(sorted(host_name(view, id_) for id_ in managers - reached))
        reason = (
            f"{f'it does not reach {missing}; ' if missing else ''}a quorum needs {len(managers) // 2 + 1} of "
            f"{len(managers)} managers. Without a quorum, tasks keep running, but none is replaced and nothing can be "
            "changed. Start the other managers, or repair the network. If they are permanently lost, run "
            "`swarm recover`."
        )
        text = "this manager has lost the quorum"
        return [Problem(kind="cluster", id="", name=host_name(view, own), text=text, reason=reason, severity="bad")]

    async def _serve(self, address: ReceiverAddress, delivery: _Delivery, everyone: Sequence[ReceiverAddress]) -> None:
        try:
            if address.is_heartbeat:
                await self._beat(address, delivery, everyone)
            else:
                await self._tell_quorum(address, delivery)
                await self._tell_problems(address, delivery)
                await self._tell_outdated(address, delivery)
        except ClusterError as error:
            log.info("notifications to %s: postponed: %s", address.name, error)

    async def _beat(self, address: ReceiverAddress, delivery: _Delivery, everyone: Sequence[ReceiverAddress]) -> None:
        """The heartbeat stops when all receivers fail, because nobody else could report that."""
        receivers = [self._stored(one) for one in everyone if not one.is_heartbeat]
        all_fail = bool(receivers) and all(one.error and not one.has_refused for one in receivers)
        if self._manager.is_leader and _is_free(delivery) and not all_fail:
            delivery.not_before = asyncio.get_running_loop().time() + BEAT_EVERY
            await self._save(address, {}, await self._send(address, None))

    async def _tell_quorum(self, address: ReceiverAddress, delivery: _Delivery) -> None:
        """It keeps no backlog. A manager that could reach nobody was cut off, and the leader has reported that."""
        alerts = self._quorum.advance(delivery.quorum, times.now(), str)
        if is_owed(alerts) and _is_free(delivery) and _is_over(await self._attempt(address, delivery, alerts)):
            delivery.quorum = delivered(alerts)

    async def _tell_problems(self, address: ReceiverAddress, delivery: _Delivery) -> None:
        if (watch := self._watch) is None:
            return
        await self._store.read()  # a new leader may not have applied its predecessor's last entries yet
        stored = self._stored(address)
        alerts = watch.advance(stored.alerts, times.now(), Redactor(self._store.view()), key_of(KIND, address.id))
        await self._save(address, alerts, stored.error if is_owed(alerts) or (alerts and stored.has_refused) else "")
        if is_owed(alerts) and _is_free(delivery):
            error = await self._attempt(address, delivery, alerts)
            await self._save(address, delivered(alerts) if _is_over(error) else alerts, error)

    async def _tell_outdated(self, address: ReceiverAddress, delivery: _Delivery) -> None:
        """It is no alert: a failure is no problem, and the next attempt comes an hour later."""
        view, now, last = self._store.view(), asyncio.get_running_loop().time(), self._stored(address).outdated_at
        is_recent = last and times.seconds_between(last, times.now()) < WEEK
        if self._watch is None or is_recent or now < delivery.outdated_not_before or not tags.is_daily(view):
            return
        delivery.outdated_not_before = now + OUTDATED_EVERY
        message = write_outdated(self._settings.name, tags.build_report(view, times.now()))
        if message is not None and not await self._send(address, message):
            told = replace(self._stored(address), outdated_at=times.now())
            await self._store.update(partial(Tx.update if told.version.index else Tx.create, obj=told))

    async def _attempt(self, address: ReceiverAddress, delivery: _Delivery, alerts: Alerts) -> str:
        message = write(self._settings.name, alerts.values())
        error, has_failed_before = await self._send(address, message), delivery.pause > FIRST_RETRY
        if not error:
            log.info("notified %s: %s", address.name, message.title)
        elif has_failed_before and not await self._send(address, instead_of(message, self._settings.name)):
            log.warning("%s refuses this message (%s): %s", address.name, error, message.title)
            error = f"{REFUSED}: {error}"
        else:
            log.warning("cannot notify %s: %s; retrying in %.0f s", address.name, error, delivery.pause)
            delivery.not_before = asyncio.get_running_loop().time() + delivery.pause
        delivery.pause = FIRST_RETRY if _is_over(error) else min(2 * delivery.pause, LAST_RETRY)
        return error

    def _stored(self, address: ReceiverAddress) -> AlertReceiver:
        return self._store.view().get(AlertReceiver, address.id) or AlertReceiver(id=address.id)

    async def _save(self, address: ReceiverAddress, alerts: Alerts, error: str) -> None:
        stored = self._stored(address)
        if (changed := replace(stored, alerts=alerts, error=error)) != stored:
            await self._store.update(partial(Tx.update if stored.version.index else Tx.create, obj=changed))


def _is_free(delivery: _Delivery) -> bool:
    return asyncio.get_running_loop().time() >= delivery.not_before


def _is_over(error: str) -> bool:
    """Whether a message needs no further attempt."""
    return not error or error.startswith(REFUSED)

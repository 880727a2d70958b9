"""This host's cluster state, and how `docker swarm init`, `join`, `leave` and `unlock` change it.

| from | by | to |
|---|---|---|
| inactive | init, join | pending, then active; on failure, inactive again with no state left |
| inactive | join, while the manager does not answer | pending until the attempt succeeds or fails, or until leave |
| inactive | start with saved state | pending until the first session, then active |
| active | leave | inactive |
| inactive | start with locked keys (autolock) | locked |
| locked | unlock | same as a start with saved state |
| pending, active | another host turns out to be this node | error, until leave |
| error, with an expired certificate | join; a manager also by itself | active, as the same node |
| pending, active | a manager says that this node was removed | error, until leave |
| pending, active | the cluster was recovered without this manager | pending, as a worker |
| any | permanent failure of a part | error |

This file has the state and the changes that the agent makes by itself. Users ask for the others, which are in
founding.py, joining.py and quorum_recovery.py. Every change after the start holds the lock `changing`.
"""

from __future__ import annotations

import asyncio
import contextlib
import enum
import logging
import random
from collections import deque
from collections.abc import Awaitable, Callable
from functools import partial
from typing import TYPE_CHECKING, NoReturn

from swarm_agent.identity import address_change, clones
from swarm_agent.identity.keys import load_certificate
from swarm_agent.identity.settings import Settings
from swarm_agent.identity.state import SavedState, StateFolder
from swarm_agent.model import errors
from swarm_agent.model.errors import BadRequest, ClusterError, Conflict, Unauthorized, Unavailable, reason_of
from swarm_agent.model.report.quorum import ManagerPosition
from swarm_agent.model.session import ManagerPeer
from swarm_agent.pki import locking
from swarm_agent.system.background import end, race, spawn
from swarm_agent.worker.engine_calls import Engine
from swarm_client.rules.reasons import CLONE, EXPIRED, REMOVED

from .introspection import Introspection
from .local_node import Host
from .membership import Membership

if TYPE_CHECKING:
    from .manager_role import ApiHandler, ManagerRole

log = logging.getLogger(__name__)

READY_TIMEOUT = 20.0  # seconds to become active in the cluster after init, join, unlock or start, as in Swarm
ADDRESS_INTERVAL = 2.0  # seconds between checks of the host's addresses
MAX_REMOTES = 32  # addresses that `try_managers` accepts; each wrong one may cost a time-out
CONFIRMATIONS = 3  # consecutive checks that must agree: an interface briefly has no address while it is set up


class LocalState(enum.StrEnum):
    """The values of /info's LocalNodeState."""

    INACTIVE = "inactive"
    PENDING = "pending"
    ACTIVE = "active"
    ERROR = "error"
    LOCKED = "locked"


class Lifecycle:
    """Starts, replaces and stops this host's membership."""

    def __init__(
        self, settings: Settings, engine: Engine, *, api: ApiHandler, on_fatal: Callable[[BaseException], None]
    ) -> None:
        self.settings = settings
        self.port = settings.management_port
        self.engine = engine
        self.folder = StateFolder(settings.state_dir)
        self.host = Host(settings, self.folder, engine, api, on_fatal, self._found_clone, self._dismissed)
        self.new_membership = partial(Membership, self.host)
        self.membership: Membership | None = None
        self.locked: SavedState | None = None  # set while a manager waits for its unlock key
        self.changing = asyncio.Lock()
        self._starting: asyncio.Task[None] | None = None
        self.joining: asyncio.Task[None] | None = None
        self._watching: set[asyncio.Task[None]] = set()
        self.rng = random.SystemRandom()
        self.failure = self.failure_kind = ""
        self.introspection = Introspection(lambda: self.membership, lambda: str(self.local_state))

    @property
    def error(self) -> str:
        """Why this host's membership is broken, and what to do; empty when it works."""
        return self.fault[0]

    @property
    def fault(self) -> tuple[str, str]:
        """The `error`, and its kind if clients handle it."""
        if self.failure or self.membership is None:
            return self.failure, self.failure_kind if self.failure else ""
        if self.membership.session.unwanted.is_set():
            return errors.HOST_REMOVED, REMOVED
        if self.membership.certificates.expired:
            return self.membership.expiry.problem, EXPIRED
        return self.membership.role.obstacle, ""

    @property
    def local_state(self) -> LocalState:
        if self.error:
            return LocalState.ERROR
        if self.locked is not None:
            return LocalState.LOCKED
        if self.membership is None:
            return LocalState.PENDING if self.is_joining else LocalState.INACTIVE
        return LocalState.ACTIVE if self.membership.welcomed.is_set() else LocalState.PENDING

    @property
    def is_joining(self) -> bool:
        return self.joining is not None and not self.joining.done()

    def manager(self) -> ManagerRole:
        """This host's manager role. Raises Unavailable with Swarm's message if there is none or it is not ready."""
        if self.locked is not None:
            raise Unavailable(errors.SWARM_LOCKED)
        if self.membership is None:
            raise Unavailable(self.failure or errors.NOT_IN_SWARM)
        manager = self.membership.manager
        if manager is None or not manager.ready:
            raise Unavailable(self.error or (errors.NOT_A_MANAGER if manager is None else errors.MANAGER_NOT_READY))
        return manager

    def require_membership(self) -> Membership:
        if self.membership is None:
            raise Unavailable(errors.NOT_IN_SWARM)
        return self.membership

    def check_outside(self) -> None:
        if self.local_state is not LocalState.INACTIVE:
            raise Unavailable(errors.SWARM_EXISTS)

    # --- start and stop ----------------------------------------------------------------------------------------------

    async def start(self) -> None:
        """Resume the membership in the state folder, if any. Returns before its parts have started."""
        spawn(self._watching, self._watch_address(), "address-change")
        spawn(self._watching, self.introspection.lag.watch(), "loop-lag")
        state = await asyncio.to_thread(self.folder.load)
        if state is None:
            return
        if state.clone:
            self._fail_as_clone(state)
            return
        try:
            await self.load_membership(state, None)
        except locking.Locked:
            self.locked = state
            log.info(
                "this manager is locked; run `docker --context swarm swarm unlock` and enter the cluster's unlock key"
            )

    async def load_membership(self, state: SavedState, lock: bytes | None) -> None:
        """Start a saved membership in the background. Raises Locked."""
        certificate = await asyncio.to_thread(load_certificate, self.folder, lock)
        if certificate is None:
            problem = f"the node's certificate in {self.folder.certificates} is missing or incomplete"
            if self.locked is not None:
                raise Unavailable(problem)  # stay locked, so that the user can restore the file and try again
            self.failure = problem
            return
        self.locked, self.failure = None, ""
        self.membership = self.new_membership(state, certificate, lock)
        self._starting = asyncio.create_task(self._resume(self.membership), name="resume")

    async def _resume(self, membership: Membership) -> None:
        try:
            await membership.resume()
        except Exception as error:
            log.exception("this node cannot rejoin its cluster")
            self.failure = reason_of(error)

    async def enter(self, membership: Membership, starting: Awaitable[None]) -> None:
        """Make this host a member. Undo everything when the start fails."""
        self.membership = membership
        try:
            await starting
            membership.node.save_state()
        except BaseException as error:
            log.warning("cannot become a member: %s", error)
            self.membership = None
            await membership.stop(leave=True)
            await asyncio.to_thread(self.folder.forget)
            raise_explained(error, membership.state)

    async def settled(self) -> None:
        """Wait up to READY_TIMEOUT seconds until this host is active in its cluster. Return early if the host is in no
        cluster, locked or broken."""
        try:
            async with asyncio.timeout(READY_TIMEOUT):
                await self.settle()
        except TimeoutError:
            log.warning("this node cannot reach any manager of its cluster yet; retrying")

    async def settle(self) -> None:
        if self._starting is not None:
            await asyncio.wait([self._starting])
        membership = self.membership
        if membership is None:
            return
        if membership.certificates.expired and not self.failure:
            await membership.expiry.settled.wait()
        if self.error:
            return
        await race(membership.welcomed.wait(), membership.cloned.wait(), membership.session.unwanted.wait())
        if membership.welcomed.is_set() and membership.manager is not None:
            with contextlib.suppress(ClusterError):  # no quorum; requests will report that error
                await membership.manager.store.read()

    async def unlock(self, text: str) -> None:
        """Resume a locked manager; returns when it is `settled`. Raises Unauthorized for a wrong key, Conflict when
        nothing is locked, Unavailable outside a cluster."""
        async with self.changing:
            if self.locked is None:
                self.manager()  # raises Unavailable on a worker
                raise Conflict(errors.NOT_LOCKED)
            try:
                await self.load_membership(self.locked, locking.parse_unlock_key(text))
            except locking.Locked:
                raise Unauthorized(errors.WRONG_UNLOCK_KEY) from None
            await self.settled()
            if self.failure:
                raise Unavailable(self.failure)

    async def stop(self) -> None:
        """Stop the agent's parts. Containers keep running."""
        await end(*self._watching, self.joining)
        if self.membership is not None:
            await self.end_membership(self.membership)

    async def end_membership(self, membership: Membership, *, leave: bool = False) -> None:
        """Stop a membership. Cancel a start in progress first, or it would keep starting parts."""
        await end(self._starting)
        await membership.stop(leave=leave)

    # --- address changes ---------------------------------------------------------------------------------------------

    async def _watch_address(self) -> None:
        """Switch to another address when this host loses its advertised address."""
        found: deque[str] = deque(maxlen=CONFIRMATIONS)
        while True:
            await asyncio.sleep(ADDRESS_INTERVAL)
            if (membership := self.membership) is None:
                found.clear()
                continue
            try:
                # The search may wait for the engine or for DNS, so it does not hold the lock.
                address = await address_change.new_address(membership.state, self.engine)
                found.append(address)
                if address and found.count(address) == CONFIRMATIONS:
                    found.clear()
                    async with self.changing:
                        if self.membership is membership and not self.is_joining:
                            await self._move(membership, address)
            except Exception:  # keep watching
                log.exception("cannot switch to this host's new address")

    async def _move(self, membership: Membership, address: str) -> None:
        if await membership.finds_original():
            return
        state = address_change.moved(membership.state, address)
        log.warning("this host's address changed from %s to %s", membership.state.advertise, address)
        await self.end_membership(membership)
        await asyncio.to_thread(self.folder.save, state)
        await self.load_membership(state, membership.certificates.keys.lock)

    # --- clones ------------------------------------------------------------------------------------------------------

    def _found_clone(self) -> None:
        """Stop the membership, in a task of its own because one of its parts calls this."""
        if (membership := self.membership) is not None:
            self._fail_as_clone(membership.state)
            spawn(self._watching, self._drop(membership), "clone")

    def _fail_as_clone(self, state: SavedState) -> None:
        self.failure, self.failure_kind = clones.explanation(state), CLONE
        log.error("%s", self.failure)

    async def _drop(self, membership: Membership) -> None:
        async with self.changing:
            if self.membership is membership:
                await self.end_membership(membership)
                self.membership = None

    # --- dismissal after a lost quorum -------------------------------------------------------------------------------

    def _dismissed(self, other: ManagerPosition) -> None:
        """Follow the recovered cluster, in a task of its own because a part of the membership calls this."""
        if (membership := self.membership) is not None:
            spawn(self._watching, self._follow(membership, other), "dismissed")

    async def _follow(self, membership: Membership, other: ManagerPosition) -> None:
        """Start again as a worker, so that nothing remains of what a former leader has sent."""
        async with self.changing:
            if self.membership is not membership:
                return
            try:
                await self.end_membership(membership)
                membership.session.unwanted.set()  # ends the wait of `settled`
                membership.node.save_state(managers=[ManagerPeer("", other.address)], recovery=None)
                await membership.role.become_worker()
                await self.load_membership(membership.state, None)
            except OSError as error:
                self.host.on_fatal(error)  # the next process is dismissed again
                return
            if membership.state.node_id in other.lost and self.membership is not None:
                self.membership.session.unwanted.set()  # a firewall may keep it from hearing that in a session


def raise_explained(error: BaseException, state: SavedState) -> NoReturn:
    """Raise a ClusterError that explains why this host could not become a member."""
    if isinstance(error, TimeoutError):
        raise Unavailable(errors.NOT_READY_IN_TIME) from error
    if isinstance(error, OSError):
        raise BadRequest(f"could not listen on {state.listen}: {error.strerror or error}") from error
    if isinstance(error, ClusterError) or not isinstance(error, Exception):
        raise error
    raise ClusterError(f"this node could not become a member: {error}") from error

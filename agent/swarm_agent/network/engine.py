"""Maintains one labelled bridge network in the engine for each cluster network, through the engine's API.

The bridge network has the cluster network's name, so that `docker inspect` of a task shows what the user wrote. If
another engine network already has that name, the cluster network's id is used instead.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from dataclasses import replace
from typing import Any

from swarm_agent.engine import EngineError, EngineGone, EngineHttp, EngineRefusal, decoded

from .plan import operations as op
from .plan.diff import network_operations, postpone_name_conflicts
from .plan.names import NETWORK_LABEL
from .plan.state import EngineNetwork, KernelState
from .plan.tables import MTU_OPTION

TIMEOUT = 10.0  # seconds; creating a network takes about 0.1 s
LIST_TIMEOUT = 1.0  # short, because listing is frequent and must not delay kernel updates
PAUSE = 3.0  # seconds to wait before calling an unresponsive engine again
_BRIDGE_NAME = "com.docker.network.bridge.name"


class EngineNetworks:
    """Cluster networks on one engine. All calls raise `EngineError`."""

    def __init__(self, socket_path: str) -> None:
        self._engine = EngineHttp(socket_path)
        self._ids: dict[str, str] = {}  # network id → engine's id

    async def close(self) -> None:
        await self._engine.close()

    async def _all(self) -> list[dict[str, Any]]:
        return await self._engine.get(list[dict[str, Any]], "/networks", timeout=LIST_TIMEOUT)

    async def list(self) -> dict[str, EngineNetwork]:
        """Our networks in the engine, by network id."""
        found = {}
        for entry in await self._all():
            network_id = (entry.get("Labels") or {}).get(NETWORK_LABEL)
            if network_id:
                self._ids[network_id] = entry["Id"]
                found[network_id] = read_network(network_id, entry)
        return found

    async def create(self, network: EngineNetwork) -> EngineNetwork:
        """Create the network. Returns it with its actual name."""
        names = {entry["Name"] for entry in await self._all()}
        name = network.name if network.name not in names else network.network_id
        made = await self._engine.ask("POST", "/networks/create", body=creation_request(network, name), timeout=TIMEOUT)
        self._ids[network.network_id] = decoded(dict[str, Any], made)["Id"]
        return replace(network, name=name)

    async def remove(self, network: EngineNetwork, force: bool) -> None:
        """Remove the network if it exists. If containers are connected, `force` disconnects them; without `force`, the
        network stays and the call raises EngineRefusal."""
        engine_id = self._ids.get(network.network_id)
        if engine_id is None:
            return
        path = f"/networks/{engine_id}"
        try:
            containers = (await self._engine.get(dict[str, Any], path, timeout=TIMEOUT)).get("Containers") or {}
            if containers and not force:
                raise EngineRefusal(403, f"network {network.name} stays while {len(containers)} containers are on it")
            for container in containers:
                body = {"Container": container, "Force": True}
                await self._engine.ask("POST", f"{path}/disconnect", body=body, timeout=TIMEOUT)
            await self._engine.ask("DELETE", path, timeout=TIMEOUT)
        except EngineRefusal as error:
            if error.status != 404:
                raise
        self._ids.pop(network.network_id, None)


class BridgeNetworks:
    """Reconciles the engine's networks with the plan. `networks` holds the existing ones, by network id."""

    def __init__(self, engine: EngineNetworks, clock: Callable[[], float]) -> None:
        self.networks: dict[str, EngineNetwork] = {}
        self._engine = engine
        self._clock = clock
        self._postponed: dict[str, float] = {}  # see diff.postpone_name_conflicts
        self.paused_until = 0.0  # do not call an unresponsive engine before this time

    async def create(self, wanted: KernelState, *, look: bool) -> tuple[list[str], list[op.NetworkOperation]]:
        """Create missing networks. Returns the failures, and the removals to run after the kernel is updated."""
        try:
            if self._clock() < self.paused_until:
                raise EngineGone("the engine did not answer the previous request")
            if look:
                self.networks = await self._engine.list()
        except EngineError as error:
            # The kernel forwards packets without the engine, so continue with the known networks.
            self._pause()
            return [str(error)], []
        creations, removals = network_operations(KernelState(networks=self.networks), wanted)
        creations, self._postponed = postpone_name_conflicts(creations, self.networks, self._postponed, self._clock())
        failures = [f"a removed network still has the name of network {network_id}" for network_id in self._postponed]
        return [*failures, *await self.change(creations)], removals

    async def change(self, operations: Iterable[op.NetworkOperation]) -> list[str]:
        """Carry out operations in order; returns failures."""
        failures: list[str] = []
        for operation in operations:
            try:
                match operation:
                    case op.CreateNetwork(network):
                        self.networks[network.network_id] = await self._engine.create(network)
                    case op.RemoveNetwork(network, force):
                        await self._engine.remove(network, force)
                        self.networks.pop(network.network_id, None)
            except EngineGone as error:
                self._pause()
                return [*failures, str(error)]
            except EngineError as error:
                failures.append(f"engine network {network.name}: {error}")
        return failures

    def _pause(self) -> None:
        """Pause calls to the engine, because each call to a hung engine waits for the timeout."""
        if self._clock() >= self.paused_until:
            self.paused_until = self._clock() + PAUSE


def creation_request(network: EngineNetwork, name: str) -> dict[str, Any]:
    """The body of POST /networks/create."""
    options = {_BRIDGE_NAME: network.bridge, MTU_OPTION: str(network.mtu)}
    pools = [{"Subnet": network.subnet, "Gateway": network.gateway, "IPRange": network.ip_range}]
    if network.subnet6:
        pools.append({"Subnet": network.subnet6, "Gateway": network.gateway6, "IPRange": network.ip_range6})
    return {
        "Name": name,
        "CheckDuplicate": False,
        "Driver": "bridge",
        "Internal": network.internal,
        "EnableIPv6": bool(network.subnet6),
        "IPAM": {"Driver": "default", "Config": pools},
        "Options": options,
        "Labels": {NETWORK_LABEL: network.network_id},
    }


def read_network(network_id: str, entry: Mapping[str, Any]) -> EngineNetwork:
    """Parse one entry of GET /networks."""
    configs = (entry.get("IPAM") or {}).get("Config") or []
    own: Mapping[str, str] = next((config for config in configs if ":" not in config.get("Subnet", "")), {})
    own6: Mapping[str, str] = next((config for config in configs if ":" in config.get("Subnet", "")), {})
    if not entry.get("EnableIPv6"):
        own6 = {}
    options = entry.get("Options") or {}
    mtu = options.get(MTU_OPTION, "")
    return EngineNetwork(
        network_id=network_id,
        name=entry.get("Name", ""),
        bridge=options.get(_BRIDGE_NAME, ""),
        subnet=own.get("Subnet", ""),
        gateway=own.get("Gateway", ""),
        ip_range=own.get("IPRange", ""),
        mtu=int(mtu) if mtu.isdecimal() else 0,
        internal=bool(entry.get("Internal")),
        subnet6=own6.get("Subnet", ""),
        gateway6=own6.get("Gateway", ""),
        ip_range6=own6.get("IPRange", ""),
    )

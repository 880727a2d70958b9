"""Runs either system on lab hosts: this project's agent, or the swarm mode of the hosts' engines.

A host runs only one of them at a time. Swarm mode refuses an engine with live-restore, so the engines' configuration
changes with the system; `restore` puts the original back. The agent is stopped and disabled while Swarm is measured, so
that a restarted host comes back with the same system. The cluster, the containers and the networks are removed between
measurements.
"""

from __future__ import annotations

import asyncio
import json
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field
from functools import partial

from tests.support import waiting
from tests.support.apiclient import Api, ApiError, Unanswered
from tests.support.labkit import Host, Lab
from tests.support.waiting import eventually

DAEMON_JSON = "/etc/docker/daemon.json"


@dataclass(frozen=True, slots=True)
class System:
    """One of the two systems. `socket` names its API socket, and `unit` is the systemd unit of its control plane."""

    name: str
    socket: str
    unit: str
    live_restore: bool


OURS = System("ours", "docker.sock", "swarm-agent", live_restore=True)
SWARM = System("Swarm", "engine.sock", "docker", live_restore=False)


@dataclass
class Stage:
    """The lab with one system on it. `apis` and `engines` are clients of each host's control plane and plain engine."""

    lab: Lab
    system: System
    apis: dict[str, Api] = field(default_factory=dict)
    engines: dict[str, Api] = field(default_factory=dict)
    ids: dict[str, str] = field(default_factory=dict)

    async def __aenter__(self) -> Stage:
        await asyncio.to_thread(switch, self.lab, self.system)
        for host in self.lab:
            self.apis[host.name] = Api(lambda host=host: host.socket(self.system.socket), timeout=60)
            self.engines[host.name] = Api(lambda host=host: host.socket("engine.sock"), timeout=60)
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.dissolve()
        for api in (*self.apis.values(), *self.engines.values()):
            await api.close()

    @property
    def hosts(self) -> list[Host]:
        return list(self.lab)

    @property
    def first(self) -> Api:
        return self.apis[self.hosts[0].name]

    async def init(self) -> None:
        address = self.hosts[0].address
        body = {"ListenAddr": "0.0.0.0:2377", "AdvertiseAddr": address, "ForceNewCluster": False, "Spec": {}}
        await self.first.post("/swarm/init", body)

    async def tokens(self) -> dict[str, str]:
        """`Worker` and `Manager` → join token."""
        return (await self.first.get("/swarm"))["JoinTokens"]

    async def join(self, host: Host, token: str) -> None:
        remote = f"{self.hosts[0].address}:2377"
        body = {
            "ListenAddr": "0.0.0.0:2377",
            "AdvertiseAddr": host.address,
            "RemoteAddrs": [remote],
            "JoinToken": token,
        }
        await self.apis[host.name].post("/swarm/join", body)

    async def form(self) -> None:
        """Make a cluster with one manager."""
        await self.init()
        token = (await self.tokens())["Worker"]
        for host in self.hosts[1:]:
            try:
                await self.join(host, token)
            except ApiError as error:  # an emulated host may need longer than the call waits
                if "will continue in the background" not in error.message:
                    raise
        await self.settle()

    async def settle(self) -> None:
        """Wait until all hosts are ready, and learn their ids."""

        async def ready() -> bool:
            nodes = await self.first.get("/nodes")
            self.ids = {node.get("Description", {}).get("Hostname", ""): node["ID"] for node in nodes}
            return len(nodes) == len(self.hosts) and all(node["Status"]["State"] == "ready" for node in nodes)

        await until(ready)

    async def dissolve(self) -> None:
        """Make every host leave the cluster, and remove its containers and networks."""
        await asyncio.to_thread(self.lab.restore)

        async def leave(host: Host) -> None:
            async def left() -> bool:
                info = await self.apis[host.name].get("/info")
                if info["Swarm"]["LocalNodeState"] in ("inactive", ""):
                    return True
                try:
                    await self.apis[host.name].post("/swarm/leave?force=1", timeout=120)
                except ApiError as error:
                    if "not part of a swarm" not in error.message:
                        raise
                return False

            await until(left, timeout=120)

        await asyncio.gather(*(leave(host) for host in reversed(self.hosts)))
        await asyncio.to_thread(in_all, self.lab, CLEAN)


CLEAN = """
left=$(docker -H unix:///run/docker.sock ps -aq)
[ -z "$left" ] || docker -H unix:///run/docker.sock rm -f $left > /dev/null
docker -H unix:///run/docker.sock network prune -f > /dev/null
"""

SPACES = """
for space in /run/docker/netns/*-*; do
    [ ! -e "$space" ] || { umount "$space"; rm -f "$space"; }
done
"""
"""Removes overlay namespaces that Swarm's engine leaked from earlier clusters. Each one blocks its VXLAN id. The
engine's process also holds them, so they disappear only when it exits.
"""


BRIDGE_NETFILTER = """
for setting in /proc/sys/net/bridge/bridge-nf-call-ip*tables; do [ ! -e $setting ] || echo {} > $setting; done
"""
"""Sets whether bridged packets pass the firewall. They do not on a freshly booted host: from version 27.3 on, the
engine loads br_netfilter only for networks that need it, such as Swarm's docker_gwbridge. A lab host inherits the
module from this machine, or from the other system's turn. So each system starts with 0; its engine may change that.
"""


def switch(lab: Lab, system: System) -> None:
    """Stop the other system and start this one, on hosts that are in no cluster."""
    lab.restore()
    options = json.dumps({"live-restore": system.live_restore})
    verb = "enable --now" if system is OURS else "disable --now"
    in_all(
        lab,
        SPACES
        + BRIDGE_NETFILTER.format(0)
        + f"""
        [ -e {DAEMON_JSON}.kept ] || cp {DAEMON_JSON} {DAEMON_JSON}.kept
        systemctl {verb} -q swarm-agent
        systemctl is-enabled -q swarm-agent || systemctl stop swarm-agent.socket
        if [ "$(cat {DAEMON_JSON})" != '{options}' ]; then
            echo '{options}' > {DAEMON_JSON}; systemctl reset-failed docker; systemctl restart docker
        fi
        """,
    )
    for host in lab:
        eventually(lambda host=host: host.engine("info").code == 0)
        if system is OURS:
            eventually(lambda host=host: "Swarm: inactive" in host.docker("info").out)


def in_all(lab: Lab, script: str) -> None:
    """Run a shell script on all hosts at once."""
    with ThreadPoolExecutor(len(lab.hosts)) as pool:
        list(pool.map(lambda host: host.exec(script, timeout=180), lab))


def depart(lab: Lab) -> None:
    """Make every host leave any cluster of either system, for example one left over from an aborted run."""
    lab.restore()
    in_all(
        lab,
        """
        for socket in /run/swarm-agent/docker.sock /run/docker.sock; do
            docker -H unix://$socket swarm leave --force > /dev/null 2>&1 || true
        done
        """
        + CLEAN,
    )


def restore(lab: Lab) -> None:
    """Restore the hosts' original state. This also removes the bridge that Swarm's engine may hold until it exits."""
    in_all(
        lab,
        SPACES
        + BRIDGE_NETFILTER.format(1)
        + f"""
        [ ! -e {DAEMON_JSON}.kept ] || {{ mv {DAEMON_JSON}.kept {DAEMON_JSON}; systemctl reset-failed docker; \
            systemctl restart docker; }}
        until docker -H unix:///run/docker.sock network prune -f > /dev/null; do sleep 1; done
        systemctl enable --now -q swarm-agent
        """,
    )


until = partial(waiting.until, timeout=90, every=0.02, despite=(ApiError, Unanswered, LookupError))

"""The volume parts of hosts, with real engines, TLS and rsync on loopback. The test plays the leader."""

import asyncio
import datetime
import os
import shutil
import stat
import subprocess
from collections import Counter
from hashlib import sha256
from pathlib import Path

from swarm_agent.gossip.seal import Keyring
from swarm_agent.gossip.streams import StreamServer
from swarm_agent.model.volume.volume_messages import DataOrigin, MarkerState, Own, Transfer, VolumeOrders
from swarm_agent.pki import authority
from swarm_agent.pki.authority import Authority, Identity
from swarm_agent.pki.files import NodeCertificate
from swarm_agent.system.engine import EngineHttp
from swarm_agent.volumes.local_volumes import LocalVolumes
from swarm_agent.volumes.moves import GREETING
from swarm_agent.volumes.stamps import ATTRIBUTE
from tests.support import programs
from tests.support.waiting import PATIENCE

NOW = datetime.datetime.now(datetime.UTC)
ROOT = Authority.create(NOW)


def install_rsync():
    if not shutil.which("rsync"):
        command = "apt-get -o DPkg::Lock::Timeout=300 install -qq --no-install-recommends rsync"
        subprocess.run(f"{command} || {{ apt-get update -qq; {command}; }}", shell=True, check=True)


def path_with_oldest_rsync(folder: Path) -> str:
    """A PATH on which `rsync` is 3.2.7, as Debian 12 and Ubuntu 24.04 shipped it."""
    script = folder / "rsync"
    script.write_text(f'#!/bin/sh\nexec {programs.from_debian("rsync", "usr/bin/rsync", "bookworm")} "$@"\n')
    script.chmod(0o755)
    return f"{folder}:{os.environ['PATH']}"


class VolumeHost:
    """One host. `stop` and `start` are a restart of its agent."""

    def __init__(self, name, engine, address, patience=60 * PATIENCE):
        self._patience = patience
        self.name, self.engine, self.address, self.port = name, engine, address, 0
        key = authority.new_key()
        request, identity = authority.new_signing_request(key), Identity(name, "worker", "cluster1")
        self.certificate = NodeCertificate(ROOT.cert, ROOT.issue(request, identity, NOW, datetime.timedelta(1)), key)
        self.root = engine.folder / "data"
        self._news = asyncio.Event()

    async def start(self, port=0):
        self.report, self._client = None, EngineHttp(str(self.engine.socket))
        guests = {GREETING: lambda *arguments: self.local_volumes.serve(*arguments)}
        self._streams = StreamServer(Keyring(b"cluster1", [bytes(32)]), lambda message: b"", Counter(), guests)
        self._server = await asyncio.start_server(self._streams.handle, self.address, port or self.port)
        self.port = self._server.sockets[0].getsockname()[1]
        self.local_volumes = LocalVolumes(self._client, lambda: self.certificate, self.port, self._publish, self._fetch)
        self.local_volumes.state_folder = self.engine.folder

    async def stop(self, *, leave=True):
        self._server.close()
        await self._streams.close()
        await self.local_volumes.stop(leave=leave)
        await self._client.close()

    async def restart(self):
        await self.stop(leave=False)
        await self.start()

    async def _fetch(self, needed):
        raise AssertionError(f"no order names the image {needed.image}")

    def _publish(self, report):
        self.report = report
        self._news.set()

    def order(self, **orders):
        self.report = None
        self.local_volumes.order(VolumeOrders(**orders))

    async def until(self, fact):
        """Wait for a report of which `fact` is true, and return its value."""
        try:
            async with asyncio.timeout(self._patience):
                while not (self.report is not None and (value := fact(self.report))):
                    self._news.clear()
                    await self._news.wait()
        except TimeoutError:
            raise AssertionError(f"{self.name} still reports {self.report}") from None
        return value

    async def found(self, name, fact=lambda found: True):
        return await self.until(lambda it: next((one for one in it.volumes if one.name == name and fact(one)), None))

    async def reaches(self, phase):
        progress = await self.until(lambda it: next((one for one in it.moves if one.done is phase or one.error), None))
        assert not progress.error
        return progress

    async def move_error(self):
        return await self.until(lambda it: next((one.error for one in it.moves if one.error), None))

    async def owns(self, order):
        self.order(own=[order])
        wanted = (order.id, order.generation, MarkerState.OPEN)
        return await self.found(
            order.name,
            lambda it: it.exists and it.marker and (it.marker.id, it.marker.generation, it.marker.state) == wanted,
        )

    async def create(self, name):
        """Own a new volume, and return the order that keeps it."""
        await self.owns(Own(name=name, id=f"id-{name}", generation=1, origin=DataOrigin.CREATE))
        order = Own(name=name, id=f"id-{name}", generation=1)
        await self.owns(order)
        return order

    async def lose(self, name):
        """Remove a volume by force. Without its folder, the agent holds it no more."""
        shutil.rmtree(self.data(name))
        await self.local_volumes._holder.change(lambda names: names - {name})
        self.engine.docker("volume", "rm", name)

    def data(self, name):
        return self.root / "volumes" / name / "_data"

    def transfer(self, own, phase, size=0, move="m1"):
        """An order for the other side of a move with this host."""
        return Transfer(
            name=own.name, id=own.id, generation=own.generation, move_id=move, copy_id=f"{move}-{own.name}",
            phase=phase, peer_id=self.name, peer_hostname=self.name, peer_address=self.address, size=size,
        )  # fmt: skip


def inventory(folder: Path) -> dict:
    """Everything about a folder that a move must keep."""
    found, first_names = {}, {}
    for path in [folder, *sorted(folder.rglob("*"))]:
        about, name = path.lstat(), str(path.relative_to(folder))
        content = sha256(path.read_bytes()).hexdigest() if stat.S_ISREG(about.st_mode) else ""
        found[name] = {
            "content": os.readlink(path) if path.is_symlink() else content,
            "mode": oct(about.st_mode),
            "owner": (about.st_uid, about.st_gid),
            "time": about.st_mtime_ns,
            "same file as": first_names.setdefault(about.st_ino, name),
            "attributes": {
                key: os.getxattr(path, key, follow_symlinks=False)
                for key in os.listxattr(path, follow_symlinks=False)
                if key != ATTRIBUTE
            },
        }
    return found


def fill(folder: Path) -> None:
    """One file of each kind that is easy to lose."""
    (folder / "plain").write_bytes(os.urandom(3_000_000))
    os.chown(folder / "plain", 70, 71)
    os.setxattr(folder / "plain", "user.note", b"kept")
    (folder / "shared").mkdir()
    (folder / "shared").chmod(0o3770)
    (folder / "shared/one").write_text("linked")
    (folder / "shared/two").hardlink_to(folder / "shared/one")
    (folder / "absolute").symlink_to("/etc/passwd")
    (folder / "upward").symlink_to("../../..")
    (folder / "odd \n*name%").write_text("x")
    (folder / "program").write_text("x")
    os.chown(folder / "program", 70, 71)
    (folder / "program").chmod(0o6755)
    os.setxattr(folder / "program", "security.capability", bytes.fromhex("0100000200040000" + "00" * 12))
    acl = "02000000 01000600ffffffff 0200040039300000 04000400ffffffff 10000400ffffffff 20000000ffffffff"
    os.setxattr(folder / "plain", "system.posix_acl_access", bytes.fromhex(acl))
    os.mkfifo(folder / "pipe")
    with (folder / "sparse").open("wb") as sparse:
        sparse.seek(20_000_000)
        sparse.write(b"end")
    os.chown(folder, 70, 70)
    folder.chmod(0o2750)

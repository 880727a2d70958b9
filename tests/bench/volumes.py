"""The cost of a volume's move: `python -m tests.bench.volumes [--megabytes 1000] [--files 50000]`. Needs root.

Two hosts' volume code runs in this process, with two engines, TLS and rsync on loopback. After the first copy, 1 % of
the data changes. "Move" is the hosts' part of the downtime: seal, final pass, sync to disk and installation. "Bare" is
a local `rsync --checksum` of the same change with the same options, and the same sync. The leader's writes and the
task's restart are in neither.

The cost for a running task is measured on the moved volume of many files: synced writes in it, with and without the
hosts' volume code in turn, and the processor time of that code and its programs at rest.
"""

import argparse
import asyncio
import os
import random
import resource
import shutil
import statistics
import subprocess
import time

from msgspec.structs import replace

from swarm_agent.model.volumes import DataOrigin, MovePhase
from swarm_agent.volumes.rsync import OPTIONS
from swarm_agent.volumes.store import HOME
from tests.support.private_engine import PrivateEngine
from tests.support.volume_hosts import VolumeHost, install_rsync

PAGE = 8192
ROUNDS, ROUND, REST = 5, 5, 60  # the last two in seconds


def write(folder, size, files):
    for number in range(files):
        path = folder / str(number // 1000) / str(number)
        path.parent.mkdir(exist_ok=True)
        with path.open("wb") as file:
            for offset in range(0, size // files, 1_000_000):
                file.write(os.urandom(min(1_000_000, size // files - offset)))


def change(folder, size, files):
    """Rewrite 1 % of the files, or of the pages of the only one."""
    rng = random.Random(1)
    if files > 1:
        for number in rng.sample(range(files), files // 100):
            (folder / str(number // 1000) / str(number)).write_bytes(os.urandom(size // files))
        return
    with (folder / "0/0").open("r+b") as file:
        for page in rng.sample(range(size // PAGE), size // PAGE // 100):
            os.pwrite(file.fileno(), os.urandom(PAGE), page * PAGE)


def read(*folders):
    """Fill the page cache. Otherwise whoever goes first reads the source from the disk for the other."""
    subprocess.run(["find", *folders, "-type", "f", "-exec", "cat", "{}", "+"], stdout=subprocess.DEVNULL, check=True)
    os.sync()  # the change, and the access times


def bare(data, mirror, *more):
    began = time.monotonic()
    subprocess.run(["rsync", *OPTIONS, "--no-whole-file", *more, f"{data}/", mirror], check=True)
    subprocess.run(["sync", "--file-system", mirror], check=True)
    return time.monotonic() - began


def synced_writes(folder):
    """How many pages a second reach the disk one by one, as in a database's log."""
    count, end = 0, time.monotonic() + ROUND
    with (folder / "log").open("wb") as file:
        while time.monotonic() < end:
            os.pwrite(file.fileno(), bytes(PAGE), count % 1000 * PAGE)
            os.fdatasync(file.fileno())
            count += 1
    return count / ROUND


async def running_cost(host, own):
    """Each start makes the host measure the volume at once, so the rounds with its code show the worst case."""
    plain, managed = [], []
    for _ in range(ROUNDS):
        await host.stop()
        plain.append(await asyncio.to_thread(synced_writes, host.data(own.name)))
        await host.start()
        host.order(own=[own])
        managed.append(await asyncio.to_thread(synced_writes, host.data(own.name)))
    for title, rates in (("managed", managed), ("plain", plain)):
        print(f"{title}: {statistics.median(rates):.0f} synced writes a second ({min(rates):.0f} to {max(rates):.0f})")
    await host.found(own.name, lambda it: it.size >= 0)
    before = sum(os.times()[:4])
    await asyncio.sleep(REST)
    print(f"at rest: {(sum(os.times()[:4]) - before) / REST:.2%} of a core")


async def measure(source, target, size, files):
    own = await source.create(f"files-{files}")
    data, mirror = source.data(own.name), target.engine.folder / "mirror"

    async def phase(which, host):
        source.order(own=[own], send=[target.transfer(own, which, size)])
        target.order(receive=[source.transfer(own, which, size)])
        await host.reaches(which)

    await asyncio.to_thread(write, data, size, files)
    await asyncio.to_thread(bare, data, mirror)
    began = time.monotonic()
    await phase(MovePhase.COPY, target)
    first = time.monotonic() - began
    change(data, size, files)
    await asyncio.to_thread(read, data, mirror)
    peer = await asyncio.to_thread(bare, data, mirror, "--checksum")
    await asyncio.to_thread(read, data, target.root / HOME)
    began = time.monotonic()
    await phase(MovePhase.STOP, source)
    await phase(MovePhase.FINISH, target)
    await target.owns(replace(own, generation=2, origin=DataOrigin.COPY, copy_id=f"m1-{own.name}"))
    move = time.monotonic() - began
    memory = resource.getrusage(resource.RUSAGE_SELF).ru_maxrss / 1024
    print(f"| {size // 10**6} | {files} | {first:.1f} | {move:.1f} | {peer:.1f} | {move / peer:.2f} | {memory:.0f} |")
    if files > 1:
        source.order()
        await running_cost(target, replace(own, generation=2))
    shutil.rmtree(mirror)
    for host in (source, target):
        host.engine.docker("volume", "rm", own.name)


async def main(size, files):
    install_rsync()
    engines = [PrivateEngine(), PrivateEngine()]
    try:
        for engine in engines:
            engine.start("--bridge=none", "--iptables=false")
        source = VolumeHost("source", engines[0], "127.0.0.2", patience=3600)
        target = VolumeHost("target", engines[1], "127.0.0.3", patience=3600)
        await source.start()
        await target.start(source.port)
        print("| MB | Files | First copy, s | Move, s | Bare, s | Ratio | Peak memory, MiB |")
        for count in (1, files):
            await measure(source, target, size, count)
        print(f"load {os.getloadavg()[0]:.1f}")
        await source.stop()
        await target.stop()
    finally:
        for engine in engines:
            engine.close()


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--megabytes", type=int, default=1000)
    parser.add_argument("--files", type=int, default=50_000)
    options = parser.parse_args()
    asyncio.run(main(options.megabytes * 10**6, options.files))

"""Measures the kept logs: a search beside zstdgrep, and a flood with and without the agent's links.

python -m tests.bench.logs     # needs root and the package zstd
"""

from __future__ import annotations

import asyncio
import json
import random
import statistics
import subprocess
import sys
import tempfile
import threading
import time
from pathlib import Path

from swarm_agent.logs.host import HostLogs
from swarm_agent.logs.layout import Segment
from swarm_agent.logs.segments import compress_file
from swarm_agent.model.objects import Task
from swarm_agent.model.times import SECOND, rfc3339
from swarm_agent.worker.log_limit import OPTIONS
from tests.support.private_engine import IMAGE, PrivateEngine

FILES, FILE_BYTES, ROUNDS = 100, 10**7, 3
PATTERNS = ("Traceback", "user=[0-9]{7}", "timeout|refused", "(?i)traceback")
FLOODS = {"10 MB/s": "sleep 0.1 & cat /data/lines; wait", "unlimited": "cat /data/lines"}


def make_line(rng: random.Random) -> str:
    path = f"/{rng.choice(['cart', 'products', 'api/orders', 'static'])}/{rng.randrange(10**4)}"
    details = f"user={rng.randrange(10**5)} request={rng.getrandbits(64):x} took={rng.randrange(900)}ms"
    return f'INFO 10.0.{rng.randrange(9)}.{rng.randrange(250)} "GET {path} HTTP/1.1" 200 {details}\n'


def time_command(command: list[str], given: bytes = b"") -> tuple[float, int]:
    """Return the seconds and the peak memory in MiB."""
    done = subprocess.run(["time", "-qf", "%e %M", *command], input=given, capture_output=True, check=False)
    assert done.returncode <= 1 and not done.stdout.strip(), done
    seconds, kibibytes = done.stderr.split()
    return float(seconds), int(kibibytes) // 1024


def measure_search(folder: Path) -> None:
    rng, plain, service, at = random.Random(1), folder / "plain", folder / "shop/web", time.time_ns()
    with plain.open("w") as file:
        while file.tell() < FILE_BYTES:
            at += rng.randrange(10**7)
            record = {"log": make_line(rng), "stream": "stdout", "time": rfc3339(at)}
            file.write(json.dumps(record, separators=(",", ":")) + "\n")
    compress_file(plain, folder / "plain.gz", threading.Event())
    (folder / "all.zst").write_bytes(subprocess.check_output(["zstd", "-c", plain]) * FILES)
    service.mkdir(parents=True)
    print(f"compressed to {(folder / 'plain.gz').stat().st_size / FILE_BYTES:.0%}")
    search = [sys.executable, "-m", "swarm_agent.logs.search", str(service.parent)]
    for number in range(FILES):
        (service / f"{Segment(at - SECOND, at, 1, 'task', number).name}.gz").hardlink_to(folder / "plain.gz")
        if number == 0:
            print("one file:", time_command(search, json.dumps({"Grep": PATTERNS[1]}).encode())[1], "MiB")
    for pattern in PATTERNS:
        peer = ["zstdgrep", "-Ei" if "(?i)" in pattern else "-E", pattern.removeprefix("(?i)"), str(folder / "all.zst")]
        query = json.dumps({"Grep": pattern}).encode()
        rounds = [(*time_command(search, query), time_command(peer)[0]) for _ in range(ROUNDS)]
        ours, memory, theirs = map(statistics.median, zip(*rounds, strict=True))
        print(f"{pattern:20} {ours:.2f} s, {memory} MiB; zstdgrep {theirs:.2f} s; ratio {ours / theirs:.1f}")


async def time_flood(engine: PrivateEngine, folder: Path, step: str, *, kept: bool) -> tuple[float, float, int]:
    """Log 100 MB. Return the seconds, this process's share of a core, and the number of gaps."""
    logs = HostLogs("node", lambda: engine.folder / "data", folder, 10**9, 7)
    logs.start()
    options = [f"--log-opt={name}={value}" for name, value in OPTIONS.items()]
    script = f"i=0; while [ $((i+=1)) -le 100 ]; do {step}; done"
    container = engine.docker("run", "-d", "--network=none", f"-v{folder}:/data", *options, IMAGE, "sh", "-c", script)
    began, used = time.monotonic(), time.process_time()
    file = Path(engine.docker("inspect", "-f", "{{.LogPath}}", container))
    if kept:
        await logs.keep(Task(id="task", service_name="web"), file, OPTIONS, has_ended=False)
    await asyncio.to_thread(engine.docker, "wait", container)
    seconds, used = time.monotonic() - began, time.process_time() - used
    gaps = len(list(engine.folder.glob("data/swarm-logs/**/*.gap")))
    await logs.stop(leave=True)
    engine.docker("rm", container)
    return seconds, used / seconds, gaps


async def measure_floods(folder: Path) -> None:
    rng, engine = random.Random(1), PrivateEngine()
    (folder / "lines").write_text("".join(make_line(rng) for _ in range(20_000))[: 10**6])
    try:
        engine.start()
        engine.load_image()
        for name, step in FLOODS.items():
            for kept in (False, True) * ROUNDS:
                seconds, share, gaps = await time_flood(engine, folder, step, kept=kept)
                print(f"{name:10} {kept=!s:5} {100 / seconds:5.1f} MB/s, {share:.0%} of a core, {gaps} gaps")
    finally:
        engine.close()


if __name__ == "__main__":
    with tempfile.TemporaryDirectory() as scratch:
        measure_search(Path(scratch))
        asyncio.run(measure_floods(Path(scratch)))

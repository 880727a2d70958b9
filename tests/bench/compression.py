"""What the label swarm.http.compress costs and saves: HAProxy's processor time and the bytes for each answer.

    python -m tests.bench.compression [--rounds 7] [--release trixie]

It needs no lab. The agent's router, nginx as the task, and wrk run on loopback. A route with the label and one without
take turns of one second. The answers are real files: the web page's script, a lock file and the README.
"""

from __future__ import annotations

import argparse
import asyncio
import contextlib
import re
import statistics
import tempfile
from collections.abc import AsyncIterator
from pathlib import Path

from swarm_agent.model.routing.route_rules import RouteRules
from tests.bench.router import processor_seconds
from tests.support import programs
from tests.support.labkit import ROOT, run
from tests.support.router_rig import Rig, free_ports, route
from tests.support.waiting import until

PLAIN, COMPRESSED = "plain.test", "gzip.test"
NGINX = """
daemon off; master_process off; pid nginx.pid; events {{}}
http {{
  client_body_temp_path t; proxy_temp_path t; fastcgi_temp_path t; uwsgi_temp_path t; scgi_temp_path t;
  access_log off; keepalive_requests 1000000;
  types {{ application/json json; text/javascript js; text/plain txt; image/png png; }}
  server {{ listen 127.0.0.1:{port}; root .; }}
}}
"""


def read_samples() -> dict[str, bytes]:
    """Return the answers by their file names. The last shows the cost for a type that is not compressed."""
    script = max((ROOT / "agent/swarm_agent/webui/static").glob("*.js"), key=lambda path: path.stat().st_size)
    small = (ROOT / "web/package-lock.json").read_bytes()[:1000]
    text = (ROOT / "README.md").read_bytes()
    return {"small.json": small, "page.txt": text, "script.js": script.read_bytes(), "skipped.png": small}


@contextlib.asynccontextmanager
async def serve_folder(folder: Path, release: str) -> AsyncIterator[Rig]:
    """Serve the folder's files through both routes."""
    port = free_ports(3)[-1]  # the rig takes the first two
    (folder / "nginx.conf").write_text(NGINX.format(port=port))
    program = programs.from_debian("nginx", "usr/sbin/nginx", "bookworm")
    async with contextlib.AsyncExitStack() as cleanup:
        rig = Rig(programs.haproxy(release), folder)
        nginx = await asyncio.create_subprocess_exec(program, "-p", folder, "-c", "nginx.conf", "-e", "stderr")
        cleanup.push_async_callback(nginx.wait)
        cleanup.callback(nginx.terminate)
        await rig.start_haproxy()
        await until(rig.site.admin_socket.exists)
        await rig.start_agent()
        cleanup.push_async_callback(rig.close)
        await rig.serve(routes=(route(PLAIN, "files"), route(COMPRESSED, "files", rules=RouteRules(compress=True))))
        await rig.add_row("files", "nginx", port)
        yield rig


async def measure_microseconds(rig: Rig, host: str, name: str) -> float:
    """Return HAProxy's processor time for one answer, in one turn."""
    process = [Path("/proc", (await rig.pid()).split()[1].decode())]
    wrk = [str(programs.from_debian("wrk", "usr/bin/wrk", "bookworm")), "-t1", "-c8", "-d1"]
    wrk += ["-H", f"Host: {host}", "-H", "Accept-Encoding: gzip", f"https://127.0.0.1:{rig.site.https_port}/{name}"]
    before = processor_seconds(process)
    told = await asyncio.to_thread(run, wrk)
    assert "Non-2xx" not in told.out, told
    return 1e6 * (processor_seconds(process) - before) / int(re.findall(r"(\d+) requests in", told.out)[0])


async def measure_bytes(rig: Rig, host: str, name: str) -> int:
    """Return the size of the body that a client receives."""
    async with rig.request(host, f"/{name}", headers=[("Accept-Encoding", "gzip")], auto_decompress=False) as response:
        assert response.status == 200
        return len(await response.read())


async def print_row(rig: Rig, name: str, rounds: int) -> None:
    costs: dict[str, list[float]] = {PLAIN: [], COMPRESSED: []}
    cells = [f"{await measure_bytes(rig, host, name):,}" for host in costs]
    for turn in range(rounds):
        for host in sorted(costs, reverse=bool(turn % 2)):
            costs[host].append(await measure_microseconds(rig, host, name))
    cells += [f"{statistics.median(values):,.0f} µs" for values in costs.values()]
    ratios = [compressed / plain for plain, compressed in zip(costs[PLAIN], costs[COMPRESSED], strict=True)]
    cells.append(f"{statistics.median(ratios):.2f} ({min(ratios):.2f} to {max(ratios):.2f})")
    print(f"| `{name}` | {' | '.join(cells)} |", flush=True)


async def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--rounds", type=int, default=7)
    parser.add_argument("--release", choices=("bookworm", "trixie"), default="trixie", help="HAProxy 2.6 or 3.0")
    options = parser.parse_args()
    print("| Answer | Bytes | With the label | Processor time | With the label | Ratio (range) |")
    print("| --- " + "| ---: " * 5 + "|")
    with tempfile.TemporaryDirectory() as folder:
        async with serve_folder(Path(folder), options.release) as rig:
            for name, data in read_samples().items():
                (rig.folder / name).write_bytes(data)
                await print_row(rig, name, options.rounds)


if __name__ == "__main__":
    asyncio.run(main())

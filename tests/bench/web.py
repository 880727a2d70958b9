"""A web server and its load: nginx and wrk from this machine's packages, in one image."""

from __future__ import annotations

import functools
import re
import shutil
import tempfile
from collections.abc import Callable
from pathlib import Path

from tests.support.labkit import ROOT, Host, Result, run

IMAGE = "localhost/web-bench:latest"  # no engine asks Docker Hub about this name
PORT = 8000
SERVE = ["nginx", "-e", "stderr", "-c", "/nginx.conf"]
CONNECTIONS, SECONDS = 16, 2

_CONFIGURATION = f"""
daemon off; master_process off; user root; pid /pid; events {{}}
http {{ access_log off; keepalive_requests 1000000; server {{ listen {PORT}; return 200 "hello"; }} }}
"""
_MILLISECONDS = {"us": 0.001, "ms": 1.0, "s": 1000.0}


def load_image(host: Host) -> None:
    host.engine("import", _archive(), IMAGE, timeout=600)


@functools.cache
def _archive() -> str:
    with tempfile.TemporaryDirectory() as folder:
        root = Path(folder) / "root"
        unpack(root)
        return shutil.make_archive(str(ROOT / ".cache" / "web-bench"), "tar", root)


def unpack(root: Path) -> None:
    """Write the image's files. nginx is unpacked and not installed, because its package would start a server."""
    if not shutil.which("wrk"):
        run(["sh", "-ec", "apt-get update -qq; apt-get install -y -qq --no-install-recommends wrk"], timeout=600)
    with tempfile.TemporaryDirectory() as folder:
        packages = Path(folder)
        run(["sh", "-ec", "apt-get download -qq nginx; dpkg-deb --extract nginx_*.deb ."], cwd=packages, timeout=300)
        for name in ("bin", "etc", "var/lib/nginx"):
            (root / name).mkdir(parents=True)
        for program in (packages / "usr/sbin/nginx", Path("/usr/bin/wrk"), Path("/bin/sleep")):
            shutil.copy(program, root / "bin")
            libraries = [word for word in run(["ldd", str(program)]).out.split() if word.startswith("/")]
            run(["cp", "--dereference", "--parents", *libraries, str(root)])
        (root / "nginx.conf").write_text(_CONFIGURATION)
        (root / "etc/passwd").write_text("root:x:0:0::/:\n")
        (root / "etc/group").write_text("root:x:0:\n")


def measure(path: str, client: Callable[..., Result], address: str, *, keep_alive: bool) -> dict[str, float]:
    """The rows of one run of wrk."""
    options = ["--threads=1", f"--connections={CONNECTIONS}", f"--duration={SECONDS}s", "--latency"]
    options += [] if keep_alive else ["--header=Connection: close"]
    rate, p99 = read_report(client("wrk", *options, f"http://{address}/").out)
    what = f"{path}, {'keep-alive' if keep_alive else 'no keep-alive'}"
    return {f"web requests per second, {what}": rate, f"web p99, {what}": p99}


def read_report(text: str) -> tuple[float, float]:
    """Requests per second, and the 99th percentile of their latency in ms. Raises RuntimeError if requests failed."""
    rate = re.search(r"Requests/sec:\s+([\d.]+)", text)
    p99 = re.search(r"^\s+99%\s+([\d.]+)(us|ms|s)\b", text, re.MULTILINE)
    if not rate or not p99 or not float(rate[1]) or "Socket errors" in text or "Non-2xx" in text:
        raise RuntimeError(f"requests failed:\n{text}")
    return float(rate[1]), float(p99[1]) * _MILLISECONDS[p99[2]]

"""How soon the web page shows the cluster: from opening the printed address until the services are painted.

    python -m tests.bench.page [--rounds 10] [--services 3 1000] [CHECKOUT …]

The clusters are simulated, the browser is real, and its cache is empty. Browser and agent share this machine. Several
checkouts are measured in turn. The first round loads code and does not count.
"""

from __future__ import annotations

import argparse
import contextlib
import os
import statistics
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

from playwright.sync_api import Browser

from tests.support.browserkit import browser
from tests.support.labkit import ROOT

TASKS_PER_HOST = 30

WATCH = """
window.seen = new Promise((resolve) => {
  const look = () => {
    if (document.querySelector(".services .row:not(.head), body > pre")) setTimeout(() => resolve(performance.now()));
    else requestAnimationFrame(look);
  };
  requestAnimationFrame(look);
});
"""
"""`seen`: milliseconds from opening the address until the frame with the services, or a plain text, is painted."""


@contextlib.contextmanager
def served(checkout: Path, services: int) -> Iterator[Iterator[str]]:
    """Serve the page of a simulated cluster. Yields an iterator of addresses; each address works only once."""
    hosts = max(3, services * 3 // TASKS_PER_HOST)
    options = [f"--services={services}", f"--hosts={hosts}", "--failures=0", "--port=0"]
    environment = {**os.environ, "PYTHONPATH": f"{checkout}/agent:{checkout}/client", "PYTHONUNBUFFERED": "1"}
    command = [sys.executable, "-m", "tests.simulated_page", *options]
    server = subprocess.Popen(command, stdout=subprocess.PIPE, text=True, env=environment, cwd=checkout)
    try:
        assert server.stdout is not None
        yield (line.strip() for line in server.stdout if line.startswith("http://"))
    finally:
        server.terminate()
        server.wait(10)


def open_page(chromium: Browser, address: str) -> float:
    """Milliseconds until the page shows the services."""
    context = chromium.new_context(viewport={"width": 1280, "height": 900})
    try:
        page = context.new_page()
        page.add_init_script(WATCH)
        page.wait_for_timeout(1000)  # do not count the time that the browser needs to open its window
        page.goto(address)
        return float(page.evaluate("window.seen"))
    finally:
        context.close()


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawTextHelpFormatter)
    parser.add_argument("--rounds", type=int, default=10)
    parser.add_argument("--services", type=int, nargs="+", default=[3, 1000])
    parser.add_argument("checkouts", type=Path, nargs="*", default=[ROOT], metavar="CHECKOUT")
    options = parser.parse_args()
    for services in options.services:
        with contextlib.ExitStack() as stack:
            chromium = stack.enter_context(browser())
            pages = {path: stack.enter_context(served(path.resolve(), services)) for path in options.checkouts}
            times: dict[Path, list[float]] = {path: [] for path in pages}
            plain = []
            for _ in range(options.rounds + 1):
                for path, addresses in pages.items():
                    address = next(addresses)
                    times[path].append(open_page(chromium, address))
                    plain.append(open_page(chromium, address.partition("?")[0] + "not-found"))
        for path, (_, *found) in times.items():
            median = statistics.median(found)
            ratio = median / statistics.median(plain)
            print(f"{services} services, {path}: median {median:.0f} ms, {ratio:.1f} times a page with one line")


if __name__ == "__main__":
    main()

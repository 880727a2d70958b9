"""Helpers that open the cluster's web page in Debian's Chromium, served by `swarmctl ui` from a lab host's socket."""

from __future__ import annotations

import contextlib
import os
import shutil
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

from playwright.sync_api import Browser, Page, sync_playwright

from tests.support import programs
from tests.support.labkit import ROOT, Host

QUIET = ("background-networking", "component-update", "sync", "quic", "extensions")  # these contact other hosts
PATIENCE = 30_000  # milliseconds that the page may take on a busy machine


def chromium() -> str:
    """Return the program that starts Debian's Chromium. Install Chromium if it is missing."""
    if not shutil.which("chromium"):
        for words in ("update", "install -y --no-install-recommends chromium"):
            subprocess.run(["apt-get", "-qq", *words.split()], check=True, capture_output=True, timeout=600)
    return str(Path(__file__).with_name("steady_chromium.py"))


@contextlib.contextmanager
def browser(*options: str, home: Path | None = None) -> Iterator[Browser]:
    """`home`: a folder in place of the user's, see `trust`."""
    with sync_playwright() as playwright:
        words = [*(f"--disable-{part}" for part in QUIET), *options]
        environment = {**os.environ, "HOME": str(home)} if home is not None else None
        running = playwright.chromium.launch(executable_path=chromium(), args=words, env=environment)
        yield running
        running.close()


def trust(home: Path, root: str) -> None:
    """Add a CA's certificate (PEM) to the store that Chromium reads in this home folder."""
    store = home / ".pki" / "nssdb"
    store.mkdir(parents=True)
    certutil = [programs.from_debian("libnss3-tools", "usr/bin/certutil", "bookworm"), "-d", f"sql:{store}"]
    subprocess.run([*certutil, "-N", "--empty-password"], check=True)
    subprocess.run([*certutil, "-A", "-n", "cluster", "-t", "C,,", "-a"], input=root, text=True, check=True)


@contextlib.contextmanager
def served(host: Host, *options: str) -> Iterator[str]:
    """Run `swarmctl ui` against this host's agent and yield the page's single-use URL."""
    command = [sys.executable, "-m", "swarm_cli.swarmctl", "--socket", str(host.socket()), "ui", "--port=0", *options]
    environment = {**os.environ, "PYTHONPATH": f"{ROOT}/agent:{ROOT}/client", "PYTHONUNBUFFERED": "1"}
    gateway = subprocess.Popen(command, stdout=subprocess.PIPE, text=True, env=environment)
    try:
        assert gateway.stdout is not None
        yield next(word for line in gateway.stdout for word in line.split() if word.startswith("http://"))
    finally:
        gateway.terminate()
        gateway.wait(10)


def opened(browser: Browser, address: str) -> Page:
    """Open the page and sign in. `page.faults` collects script errors, dialogs and requests to other hosts."""
    page = browser.new_page(viewport={"width": 1280, "height": 900})
    page.set_default_timeout(PATIENCE)
    faults: list[str] = []
    own = address.partition("/?")[0]
    page.on("pageerror", lambda error: faults.append(str(error)))
    page.on("dialog", lambda dialog: (faults.append(dialog.message), dialog.dismiss()))
    page.on("request", lambda request: None if request.url.startswith(own) else faults.append(request.url))
    page.faults = faults  # type: ignore[attr-defined]
    page.goto(address)
    return page

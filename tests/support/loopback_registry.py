"""Debian's registry on the loopback of a private engine."""

import contextlib
import json
import subprocess

from tests.support import programs
from tests.support.waiting import eventually


@contextlib.contextmanager
def run_registry(engine, port=5000, *, needs_login=False):
    """Yield the address of an empty registry. With `needs_login`, it admits nobody."""
    address = f"127.0.0.1:{port}"
    settings = {"version": "0.1", "log": {"level": "error"}, "storage": {"inmemory": {}}, "http": {"addr": address}}
    if needs_login:
        (users := engine.folder / "htpasswd").write_text("")
        settings["auth"] = {"htpasswd": {"realm": "test", "path": str(users)}}
    (path := engine.folder / f"registry-{port}.yml").write_text(json.dumps(settings))
    program = programs.from_debian("docker-registry", "usr/bin/docker-registry", "bookworm")
    inside = ["nsenter", f"--net=/run/netns/{engine.namespace}"]
    quiet = {"stdout": subprocess.DEVNULL, "stderr": subprocess.DEVNULL}
    with subprocess.Popen([*inside, program, "serve", path], **quiet) as server:
        try:
            eventually(lambda: address in subprocess.check_output([*inside, "ss", "-ltn"], text=True))
            yield address
        finally:
            server.kill()

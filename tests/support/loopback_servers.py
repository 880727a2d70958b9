"""gunicorn, node and nginx on loopback, with their default timeouts.

Each answers with the client's port, and logs the path of each request. Below /admin, each answers "secret" instead,
after reading the path in its own way.
"""

from __future__ import annotations

import asyncio
import contextlib
import importlib.resources
import socket
import subprocess
import sys
from collections.abc import AsyncIterator
from dataclasses import dataclass
from pathlib import Path

from tests.support import programs
from tests.support.router_rig import certificate, free_ports
from tests.support.waiting import until

_WSGI = """
import os, posixpath

def application(environ, start):
    environ["wsgi.input"].read()
    os.write(1, f"{environ['RAW_URI']}\\n".encode())
    is_secret = (posixpath.normpath(environ["PATH_INFO"]).lstrip("/") + "/").startswith("admin/")
    start("200 OK", [])
    return [b"secret" if is_secret else environ["REMOTE_PORT"].encode()]
"""
_NODE = """
require("http").createServer({ maxHeaderSize: 65536 }, (request, response) => request.resume().on("end", () => {
  console.log(request.url);
  const path = URL.parse(request.url, "http://x")?.pathname;
  if (path == "/poll") return response.on("close", () => console.log("closed"));
  if (request.headers.cookie) response.setHeader("Set-Cookie", request.headers.cookie.split("; "));
  response.end(/^.admin(\\/|$)/i.test(path) ? "secret" : `${request.socket.remotePort}`);
})).listen(process.argv[1], "127.0.0.1");
"""
_NGINX = """
daemon off; master_process off; pid nginx.pid; events {{}}
http {{
  client_body_temp_path t; proxy_temp_path t; fastcgi_temp_path t; uwsgi_temp_path t; scgi_temp_path t;
  log_format paths $request_uri; access_log requests paths;
  server {{
    listen 127.0.0.1:{port} {options}; ssl_certificate site.pem; ssl_certificate_key site.pem;
    location / {{ return 200 $remote_port; }}
    location ~ ^/admin(/|$) {{ return 200 secret; }}
    location /tls {{ return 200 "$ssl_server_name $proxy_protocol_addr"; }}
  }}
}}
"""


@dataclass
class WebServer:
    port: int
    log: Path

    @property
    def seen(self) -> list[str]:
        return self.log.read_text().split()


def _command(name: str, folder: Path, port: int, options: str) -> list[str | Path]:
    if name == "gunicorn":  # only workers with threads keep connections alive
        (folder / "app.py").write_text(_WSGI)
        return [sys.executable, "-m", "gunicorn", "--threads=4", f"--bind=127.0.0.1:{port}", "app"]
    if name == "node":
        return [str(importlib.resources.files("playwright") / "driver/node"), "-e", _NODE, str(port)]
    own = certificate("nginx.test")
    (folder / "site.pem").write_text(own.chain + own.private_key)
    (folder / "nginx.conf").write_text(_NGINX.format(port=port, options=options))
    return [
        programs.from_debian("nginx", "usr/sbin/nginx", "bookworm"),
        "-p",
        folder,
        "-c",
        "nginx.conf",
        "-e",
        "errors",
    ]


@contextlib.asynccontextmanager
async def web_server(name: str, parent: Path, options: str = "") -> AsyncIterator[WebServer]:
    """`options` are those of nginx's `listen`."""
    port = free_ports(4)[-1]  # the first ones may be a router's
    folder = parent / f"{name}-{port}"
    folder.mkdir(exist_ok=True)
    with (folder / "requests").open("a") as log:
        command = _command(name, folder, port, options)
        process = await asyncio.create_subprocess_exec(*command, cwd=folder, stdout=log, stdin=subprocess.DEVNULL)
    try:
        (await until(lambda: socket.create_connection(("127.0.0.1", port)), despite=(OSError,))).close()
        yield WebServer(port, folder / "requests")
    finally:
        process.terminate()
        await process.wait()

"""Serves the built web page from the package's static files."""

from __future__ import annotations

import hashlib
from pathlib import Path

from aiohttp import web

FOLDER = Path(__file__).parent / "static"
_TYPES = {".html": "text/html", ".js": "text/javascript", ".css": "text/css", ".svg": "image/svg+xml"}


def read(name: str) -> bytes:
    """The content of one of the page's files."""
    return (FOLDER / name).read_bytes()


def serve(request: web.Request, name: str) -> web.Response:
    """Serve the named file, or 404. Browsers cache it and revalidate it on every use."""
    path = next((file for file in FOLDER.iterdir() if file.name == name and file.suffix in _TYPES), None)
    if path is None:
        raise web.HTTPNotFound(text="there is no such page\n")
    data = path.read_bytes()
    tag = f'"{hashlib.sha256(data).hexdigest()[:16]}"'  # not the mtime: archives may override it
    headers = {"Cache-Control": "no-cache", "ETag": tag, "Vary": "Accept-Encoding"}
    if request.headers.get("If-None-Match") == tag:
        return web.Response(status=304, headers=headers)
    response = web.Response(body=data, headers=headers, content_type=_TYPES[path.suffix], charset="utf-8")
    if "gzip" in request.headers.get("Accept-Encoding", ""):
        response.enable_compression(web.ContentCoding.gzip)
    return response

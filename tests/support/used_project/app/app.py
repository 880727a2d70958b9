"""POST /NAME stores a row, an upload and a file of state. GET / lists the names in each of the three."""

import json
import os
import signal
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

from pg8000.native import Connection

FOLDERS = (Path("/uploads"), Path("/state"))


def query(statement, **values):
    with Connection("postgres", host="db", password=Path("/run/secrets/db_password").read_text(), timeout=5) as db:
        db.run("CREATE TABLE IF NOT EXISTS writes (name text)")
        return db.run(statement, **values)


class Handler(BaseHTTPRequestHandler):
    def do_POST(self):
        name = Path(self.path).name
        query("INSERT INTO writes VALUES (:name)", name=name)
        for folder in FOLDERS:
            (folder / name).write_text(name)
        self.answer(name)

    def do_GET(self):
        files = {it.name: [file.read_text() for file in it.glob("[!.]*")] for it in FOLDERS}
        self.answer({"rows": [name for (name,) in query("SELECT name FROM writes")], **files})

    def answer(self, value):
        self.send_response(200)
        self.end_headers()
        self.wfile.write(json.dumps(value).encode())


signal.signal(signal.SIGQUIT, lambda *_: os._exit(0))
ThreadingHTTPServer(("", 8000), Handler).serve_forever()

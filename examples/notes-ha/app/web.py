"""Serves the notes as plain text: POST / adds one, and GET / lists all."""

import signal
import sys
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

from database import transaction
from psycopg2 import Error

TITLE = "Notes"
LONGEST = 1000  # bytes in a note


class Notes(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True

    def do_GET(self) -> None:
        if self.path == "/health":  # It does not ask the database: a restart of this service would not repair that.
            self.answer(200, "ok")
        else:
            self.query(200, TITLE, "SELECT note FROM notes ORDER BY id")

    def do_POST(self) -> None:
        length = self.headers.get("Content-Length", "")
        if not length.isdecimal() or not 0 < int(length) <= LONGEST:
            self.send_error(400, f"a note has 1 to {LONGEST} bytes")
            return
        note = " ".join(self.rfile.read(int(length)).decode(errors="replace").replace("\0", " ").split())
        self.query(201, "saved", "INSERT INTO notes (note) VALUES (%(note)s)", note=note)

    def query(self, status: int, heading: str, sql: str, **values: str) -> None:
        """Run a statement, and answer with its rows after it is committed."""
        try:
            with transaction() as db:
                db.execute(sql, values)
                rows = db.fetchall() if db.description else []
        except Error as error:
            self.log_error("database: %r", error)
            self.answer(503, "the database is not available")
        else:
            self.answer(status, "\n".join([heading, *(f"- {note}" for (note,) in rows)]))

    def answer(self, status: int, text: str) -> None:
        body = f"{text}\n".encode()
        self.send_response_only(status)
        self.send_header("Content-Type", "text/plain; charset=utf-8")
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)


signal.signal(signal.SIGTERM, lambda *_: sys.exit())  # A container's first process has no default handler.
ThreadingHTTPServer(("", 8000), Notes).serve_forever()

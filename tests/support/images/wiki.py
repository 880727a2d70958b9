"""Other people's application: it keeps pages in PostgreSQL, and converts its table as it starts.

VERSION, SCHEMA and FLAW come from the image.
"""

import os
import signal
import sys
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

from pg8000.native import Connection

VERSION, COLUMN, FLAW = os.environ["VERSION"], f"text{os.environ['SCHEMA']}", os.environ["FLAW"]


def query(sql, **values):
    with Connection("postgres", host="db", password="secret", timeout=5) as db:
        return [row[0] for row in db.run(sql, **values) or ()]


class Wiki(BaseHTTPRequestHandler):
    def do_GET(self):
        try:
            if self.path.startswith("/add/"):
                query(f"INSERT INTO pages ({COLUMN}) VALUES (:text)", text=self.path.removeprefix("/add/"))
            pages = query(f"SELECT {'missing' if FLAW == 'errors' else COLUMN} FROM pages ORDER BY id")
            status = 200
        except Exception:
            status, pages = 500, []
        body = f'{{"version": {VERSION}, "pages": "{" ".join(pages)}"}}'.encode()
        self.send_response_only(status)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)


signal.signal(signal.SIGTERM, lambda *_: sys.exit())
query(f"CREATE TABLE IF NOT EXISTS pages (id serial, {COLUMN} text)")
[present] = query(
    "SELECT column_name FROM information_schema.columns WHERE table_name = 'pages' AND column_name <> 'id'"
)
if present < COLUMN:
    query(f"ALTER TABLE pages RENAME {present} TO {COLUMN}")
if FLAW == "crash":
    sys.exit("this version does not start")
ThreadingHTTPServer(("", 8000), Wiki).serve_forever()

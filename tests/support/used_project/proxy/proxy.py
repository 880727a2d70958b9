"""Passes each request on to the application."""

import urllib.request
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer


class Handler(BaseHTTPRequestHandler):
    def do_GET(self):
        request = urllib.request.Request(f"http://app:8000{self.path}", method=self.command)
        try:
            with urllib.request.urlopen(request, timeout=10) as response:
                body = response.read()
        except OSError:
            self.send_error(502)
            return
        self.send_response(200)
        self.end_headers()
        self.wfile.write(body)

    def do_POST(self):
        self.do_GET()


ThreadingHTTPServer(("", 80), Handler).serve_forever()

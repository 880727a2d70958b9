"""Answers of S3 that the real server in test_offsite_copy.py never gives."""

import http.server
import threading

import pytest

from swarm_agent.backups import repository_names
from swarm_agent.backups.errors import BackupError

KEYS = b"AWS_ACCESS_KEY_ID=a\nAWS_SECRET_ACCESS_KEY=b\n"
LIST = (
    '<ListBucketResult xmlns="http://s3.amazonaws.com/doc/2006-03-01/"><IsTruncated>{}</IsTruncated>'
    "<CommonPrefixes><Prefix>site/db/</Prefix></CommonPrefixes><Contents><Key>site/db/config</Key></Contents>"
    "</ListBucketResult>"
)


def names_from(answer):
    """`answer` gives status and body for the header Authorization."""

    class Handler(http.server.BaseHTTPRequestHandler):
        def do_GET(self):
            status, body = answer(self.headers["Authorization"])
            self.send_response(status)
            self.send_header("Location", "/elsewhere")
            self.end_headers()
            self.wfile.write(body.encode())

    with http.server.HTTPServer(("127.0.0.1", 0), Handler) as server:
        threading.Thread(target=server.serve_forever, args=[0.01]).start()
        try:
            return repository_names.unknown(f"s3:http://127.0.0.1:{server.server_port}/bucket/site", KEYS, set())
        finally:
            server.shutdown()


def test_the_server_may_name_the_buckets_region():
    refusal = 400, "<Error><Region>eu-1</Region></Error>"
    assert names_from(lambda signed: (200, LIST.format("false")) if "/eu-1/s3/" in signed else refusal) == ["db"]


@pytest.mark.parametrize(
    ("status", "body", "error"),
    [
        (200, LIST.format("true"), r"\b1000\b"),
        (200, "no XML", "syntax"),
        (200, "<html/>", "bucket listing"),
        (302, "", "302"),
    ],
)
def test_any_other_answer_is_no_empty_list(status, body, error):
    with pytest.raises(BackupError, match=error):
        names_from(lambda signed: (status, body))

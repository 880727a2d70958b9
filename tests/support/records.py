"""Clients that write numbered records to examples/notes over HTTPS, and the rules that judge their history."""

import http.client
import itertools
import socket
import ssl
import threading
import time
from collections import Counter
from dataclasses import dataclass

SITE = "notes.test"
SAVED, NO_DATABASE, NO_ANSWER, WRONG = "saved", "no database", "no answer", "wrong"
"""Outcomes. With NO_DATABASE a task has answered. NO_ANSWER is a broken connection or a router that reaches no task.
WRONG is anything else, such as a 404 or a bad certificate. No fault excuses it."""

PAUSE = 0.1  # seconds between the requests of one client
REQUESTS_PER_CONNECTION = 50


@dataclass(frozen=True)
class Request:
    record: str
    host: str
    begun: float
    ended: float
    outcome: str
    detail: str = ""


def longest_gap(requests, begun, ended):
    """The longest time between two good answers to one client, among the gaps that overlap this period."""
    gaps = []
    for host in {request.host for request in requests}:
        good = sorted(it.ended for it in requests if it.host == host and it.outcome == SAVED and it.ended <= ended)
        gaps += [later - earlier for earlier, later in itertools.pairwise([*(good or [begun]), ended]) if later > begun]
    return max(gaps)


def violations(requests, excuses, stored):
    """What breaks the rules. A failed request's record may be stored or not, but never twice."""
    copies = Counter(stored)
    failed = [request for request in requests if request.outcome != SAVED]
    found = {
        "lost": [request.record for request in requests if request.outcome == SAVED and not copies[request.record]],
        "doubled": [record for record, count in copies.items() if count > 1],
        "never sent": sorted(set(copies) - {request.record for request in requests}),
        "failed without cause": [request for request in failed if not any(it.covers(request) for it in excuses)],
    }
    return {rule: cases for rule, cases in found.items() if cases}


class Site(http.client.HTTPSConnection):
    """A connection to the site at one host. It verifies the certificate."""

    def __init__(self, host, root, timeout=30):
        self._address, self._tls = host.address, ssl.create_default_context(cadata=root)
        super().__init__(SITE, timeout=timeout, context=self._tls)

    def connect(self):
        plain = socket.create_connection((self._address, 443), min(self.timeout, 10))
        self.sock = self._tls.wrap_socket(plain, server_hostname=SITE)
        self.sock.settimeout(self.timeout)

    def ask(self, method, body=None, path="/"):
        self.request(method, path, body)
        response = self.getresponse()
        return response.status, response.read().decode()


class Writers:
    """One client for each host, while the block runs. A client keeps its connection and never repeats a request."""

    def __init__(self, hosts, root, timeout=30, send=None, pause=PAUSE):
        self.requests, self._send, self._pause = [], send or post, pause
        self._over = threading.Event()
        self._threads = [threading.Thread(target=self._write, args=(host, root, timeout)) for host in hosts]

    def __enter__(self):
        for thread in self._threads:
            thread.start()
        return self

    def __exit__(self, *_):
        self._over.set()
        for thread in self._threads:
            thread.join()

    def all_saved_since(self, moment):
        """Whether every client has saved a record that it began to send after this moment."""
        hosts = {request.host for request in self.requests if request.begun > moment and request.outcome == SAVED}
        return len(hosts) == len(self._threads)

    def saved_in_a_row(self, count, moment):
        """Whether the last requests all began after this moment, and were saved."""
        return sum(it.begun > moment and it.outcome == SAVED for it in self.requests[-count:]) == count

    def _write(self, host, root, timeout):
        site = Site(host, root, timeout)
        for number in itertools.count(1):
            record, begun = f"record {number} of {host.name}", time.time()
            outcome, detail = self._send(site, record)
            self.requests.append(Request(record, host.name, begun, time.time(), outcome, detail))
            over = self._over.wait(self._pause)
            if over or outcome in (NO_ANSWER, WRONG) or number % REQUESTS_PER_CONNECTION == 0:
                site.close()
            if over:
                return


def post(site, record):
    try:
        status, text = site.ask("POST", record.encode())
    except (OSError, http.client.HTTPException) as error:
        broken = isinstance(error, ssl.SSLEOFError | ssl.SSLZeroReturnError | ssl.SSLSyscallError)
        return WRONG if isinstance(error, ssl.SSLError) and not broken else NO_ANSWER, repr(error)
    if (status, text) == (201, "saved\n"):
        return SAVED, ""
    detail = f"{status} {text[:60]!r}"
    if (status, text) == (503, "the database is not available\n"):
        return NO_DATABASE, detail
    return NO_ANSWER if status in (502, 503, 504) else WRONG, detail

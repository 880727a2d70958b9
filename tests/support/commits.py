"""Sends numbered commits to PostgreSQL on every host that answers, and remembers the acknowledged ones."""

import contextlib
import itertools
import socket
import struct
import threading

from tests.support.waiting import eventually

PORT = 5432


@contextlib.contextmanager
def session(address):
    """Yield a function that runs SQL and returns the first column. The server must trust its clients."""
    with socket.create_connection((address, PORT), timeout=5) as connection, connection.makefile("rb") as answers:

        def ask(kind, body):
            connection.sendall(kind + struct.pack("!I", len(body) + 4) + body)
            rows = []
            while len(header := answers.read(5)) == 5:
                content = answers.read(struct.unpack("!I", header[1:])[0] - 4)
                if header[:1] == b"E":
                    raise ConnectionError(content.decode())
                if header[:1] == b"D":
                    rows.append(content[6:].decode())
                if header[:1] == b"Z":
                    return rows
            raise ConnectionError("the server closed the connection")

        ask(b"", struct.pack("!I", 3 << 16) + b"user\0postgres\0\0")
        yield lambda sql: ask(b"Q", sql.encode() + b"\0")


class Commits:
    """One writer for each host. So a second or an empty database would get commits too, which would then be missing."""

    def __init__(self, hosts):
        self.acknowledged = {host.name: [] for host in hosts}
        self._numbers, self._ended = itertools.count(1), threading.Event()
        self._threads = [threading.Thread(target=self._write, args=[host]) for host in hosts]

    def __enter__(self):
        for thread in self._threads:
            thread.start()
        return self

    def __exit__(self, *_):
        self._ended.set()
        for thread in self._threads:
            thread.join()

    def _write(self, host):
        while not self._ended.wait(0.1):
            with contextlib.suppress(OSError), session(host.address) as sql:
                sql("CREATE TABLE IF NOT EXISTS commits (number bigint PRIMARY KEY)")
                while not self._ended.wait(0.01):
                    number = next(self._numbers)
                    sql(f"INSERT INTO commits VALUES ({number})")
                    self.acknowledged[host.name].append(number)

    def check(self, host):
        """Wait until this host takes commits, and check that it has all that any host has acknowledged."""
        before = len(self.acknowledged[host.name])
        eventually(lambda: len(self.acknowledged[host.name]) > before + 10, timeout=120)
        expected = {number for numbers in self.acknowledged.values() for number in list(numbers)}

        def read():
            with session(host.address) as sql:
                return sql("SHOW fsync"), sql("SELECT number FROM commits")

        fsync, stored = eventually(read, timeout=120)  # the task that took those commits may be replaced just now
        assert fsync == ["on"]
        assert expected - set(map(int, stored)) == set()

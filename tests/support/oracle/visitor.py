"""The world outside of a lab host. It runs on that host, in a network namespace behind a link of its own.

visitor.py serve                    keeps the probes' journal, is a name server, and keeps the service `slow` busy
visitor.py knock ADDRESS,… PORT…    prints the client's address that each published port sees, as flat keys
"""

import contextlib
import json
import socket
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor

OWN, HOST = "198.51.100.2", "198.51.100.1"
JOURNAL, SLOW_PORT = "/var/log/oracle", 8090


def listen(port, kind):
    server = socket.socket(type=kind)
    server.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
    server.bind((OWN, port))
    return server


def keep_journal():
    with listen(7001, socket.SOCK_DGRAM) as server, open(JOURNAL, "a", buffering=1) as journal:
        while True:
            line = server.recv(200).decode()
            print(time.monotonic(), line, file=journal)


def tell_addresses():
    with listen(7000, socket.SOCK_STREAM) as server:
        server.listen()
        while True:
            connection, client = server.accept()
            with contextlib.suppress(OSError), connection:
                connection.recv(100)
                connection.sendall(f"{client[0]}\n".encode())


def serve_names():
    """Give www.visitor.test this address. No other name exists."""
    record = b"\xc0\x0c\0\1\0\1\0\0\0\0\0\4" + socket.inet_aton(OWN)
    with listen(53, socket.SOCK_DGRAM) as server:
        while True:
            query, client = server.recvfrom(512)
            question = query[12 : query.index(0, 12) + 5]
            is_known = question == b"\3www\7visitor\4test\0\0\1\0\1"
            header = b"\x81\x80\0\1\0\1\0\0\0\0" if is_known else b"\x81\x83\0\1\0\0\0\0\0\0"
            server.sendto(query[:2] + header + question + (record if is_known else b""), client)


def keep_busy(kind):
    """Send requests for ever: all on one `old` connection, or each on a `new` one."""
    while True:
        with contextlib.suppress(OSError), socket.create_connection((HOST, SLOW_PORT), timeout=5) as connection:
            while connection.send(f"busy {kind}\n".encode()) and connection.recv(100) and kind == "old":
                time.sleep(0.05)
        time.sleep(0.2)


def knock(address, port):
    number, protocol = port.split("/")
    family = socket.AF_INET6 if ":" in address else socket.AF_INET
    with socket.socket(family, socket.SOCK_DGRAM if protocol == "udp" else socket.SOCK_STREAM) as connection:
        connection.settimeout(3)
        try:
            connection.connect((address, int(number)))
            connection.send(b"peer\n")
            return connection.recv(100).decode().strip() or "closed"
        except OSError:
            return "closed"


def main(verb, *words):
    if verb == "serve":
        for target, *arguments in ([tell_addresses], [serve_names], [keep_busy, "old"], [keep_busy, "new"]):
            threading.Thread(target=target, args=arguments, daemon=True).start()
        keep_journal()
    pairs = [(address, port) for address in words[0].split(",") for port in words[1:]]
    with ThreadPoolExecutor(len(pairs)) as pool:
        answers = pool.map(lambda pair: knock(*pair), pairs)
        print(json.dumps({f"port {port} at {address}": it for (address, port), it in zip(pairs, answers, strict=True)}))


if __name__ == "__main__":
    main(*sys.argv[1:])

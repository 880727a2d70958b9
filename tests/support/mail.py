"""A real mail server that keeps what it gets."""

from __future__ import annotations

import contextlib
import email
import email.policy
import socket

from aiosmtpd.controller import Controller


class Mailbox:
    """`address` is a line for `swarmctl notify set`."""

    def __init__(self, host, port):
        self.port, self.messages = port, []
        self.address = f"mailto://{host}:{port}?from=cluster@example.test&to=team@example.test"

    @property
    def subjects(self):
        return [str(message["Subject"]) for message in self.messages]

    def text(self, index=-1):
        return self.messages[index].get_body(("plain", "html")).get_content()

    async def handle_DATA(self, server, session, envelope):
        self.messages.append(email.message_from_bytes(envelope.content, policy=email.policy.default))
        return "250 OK"


@contextlib.contextmanager
def mail_server(host="127.0.0.1", **options):
    """Lab hosts reach one on `lab.machine_address`. `options` are those of aiosmtpd."""
    with socket.create_server((host, 0)) as probe:
        box = Mailbox(host, probe.getsockname()[1])
    server = Controller(box, hostname=host, port=box.port, ready_timeout=60, server_hostname="mail.test", **options)
    server.start()
    try:
        yield box
    finally:
        server.stop()

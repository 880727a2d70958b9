"""What one run of a verb may need. It logs in only when the verb asks for the cluster."""

from __future__ import annotations

import argparse
import inspect
from collections.abc import Callable
from contextlib import ExitStack
from functools import cached_property
from typing import Any

from swarm_client.api import caller
from swarm_client.api.client import Client
from swarm_client.transport.manager import Manager, connect_manager
from swarm_client.transport.target import find_target

from .output import Output


class Session(ExitStack):
    """With `any_host`, the verb also works on a host that cannot manage the cluster now. With `fails_over`, it
    goes on with the next manager if its own is lost. Set both before the login."""

    def __init__(self, options: argparse.Namespace, output: Output) -> None:
        super().__init__()
        self.options, self.output, self.any_host = options, output, False
        self.fails_over = False

    @cached_property
    def manager(self) -> Manager:
        """Raises ClientError."""
        target = find_target(self.options.host, self.options.context, self.options.cluster)
        on_failover = (lambda text: self.output.warn([text])) if self.fails_over else None
        manager = self.enter_context(connect_manager(target, self.any_host, on_failover))
        self.output.warn(manager.skipped)
        if manager.uses_key:
            self.output.warn(caller.list_warnings(manager.client))
        return manager

    @property
    def client(self) -> Client:
        """Raises ClientError."""
        return self.manager.client

    def call(self, verb: Callable[..., Any]) -> int:
        """Call a function with what its parameters name: any argument, `session`, or an attribute of the session.
        It may return an exit code."""
        values, names = {**vars(self.options), "session": self}, inspect.signature(verb).parameters
        return int(verb(**{name: values[name] if name in values else getattr(self, name) for name in names}) or 0)

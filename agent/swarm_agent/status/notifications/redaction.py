"""Removes secrets from texts that leave the cluster. A reason can quote the output of any program."""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator
from functools import cached_property
from urllib.parse import quote, unquote

from swarm_agent.manager.control.route_labels import secret_text
from swarm_agent.model.objects import Secret, Service
from swarm_agent.model.specs import ContainerSpec
from swarm_agent.store.view import Reader

MAX_LENGTH = 600
SHORTEST = 4  # shorter values are part of every text

_PRIVATE = re.compile(r"PASS|PWD|SECRET|TOKEN|KEY|AUTH|CREDENTIAL|SALT|DSN|WEBHOOK", re.I)
_IN_URLS = re.compile(r"(?<=://)[^/\s]+(?=@)|(?<=\?)[^\s=?]+=\S+|SWM(?:TKN|KEY)-\S+")
_VALUES = re.compile(r"""[=:][ \t]*["']?([^\s"',@&:]+)""")
_OPTIONS = re.compile(r"""(?<![\w-])(--?[\w-]+ +|[\w-]+=)(?=["']?([^\s"'-][^\s"']*))""")


def without(text: str, values: Iterable[str]) -> str:
    """The text without these values, and without the logins and queries of addresses."""
    for value in sorted({one for one in values if len(one) >= SHORTEST and one in text}, key=len, reverse=True):
        text = text.replace(value, "…")
    return _IN_URLS.sub("…", text)[:MAX_LENGTH]


def parts_of_address(url: str) -> list[str]:
    """Any part can be a token, also the host."""
    parts = re.split(r"[/:@]|[?&;]\w*=?", url.partition("://")[2])
    return [form for part in parts for form in (part, unquote(part), part.lower())]


def _values_in(line: str) -> list[str]:
    """A secret can be a whole settings file. Its plain words, such as `true`, must stay readable in a reason."""
    values = [line.partition("=")[2], *_VALUES.findall(line)]
    if _PRIVATE.search(line) or "://" in line:
        return values
    return [one for one in values if not one.isalpha() or len(one) > 11]


def _list_private_options(container: ContainerSpec) -> Iterator[str]:
    """Yield the values in `--auth VALUE` and `TOKEN=VALUE`. A shell's error can quote its whole command."""
    probe = container.healthcheck.test if container.healthcheck else []
    for name, value in _OPTIONS.findall(" ".join([*container.command, *container.args, *probe])):
        if _PRIVATE.search(name):
            yield value


class Redactor:
    """Removes the cluster's secrets, and the values of variables and options whose names suggest one."""

    def __init__(self, view: Reader) -> None:
        self._view = view

    def __call__(self, text: str) -> str:
        return without(text, self._values)

    @cached_property
    def _values(self) -> set[str]:
        lines = {line.strip() for text in self._texts() for line in text.splitlines()}
        found = lines.union(*map(_values_in, lines))
        return found | {quote(value, safe="", errors="replace") for value in found}

    def _texts(self) -> Iterator[str]:
        yield from map(secret_text, self._view.all(Secret))
        for service in self._view.all(Service):
            for spec in filter(None, (service.spec, service.previous_spec)):
                for name, _, value in (entry.partition("=") for entry in spec.task_template.container.env):
                    if _PRIVATE.search(name) or _IN_URLS.search(value):
                        yield value
                yield from _list_private_options(spec.task_template.container)

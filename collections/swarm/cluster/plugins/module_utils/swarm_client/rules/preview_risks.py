"""Recognises the names, images and variables by which a preview could affect production or its users. No I/O."""

from __future__ import annotations

import re
from collections.abc import Collection

from .preview_names import is_within
from .programs import name_program

_QUEUES = re.compile(
    r"redis(-stack(-server)?)?|valkey|keydb|dragonfly|rabbitmq|lavinmq|nats|(cp-)?kafka|redpanda|pulsar|nsq"
    r"|activemq(-\w+)?|beanstalkd|faktory|postfix"
)
_SIGNING_KEY = re.compile(
    r"((DJANGO|FLASK|RAILS|APP|JWT)_)?(SECRET_KEY(_BASE)?|SIGNING_KEY)|APP_KEY"
    r"|(APP|AUTH|NEXTAUTH|COOKIE|JWT|SESSION)_SECRET|(\w+_)?ADMIN_(PASSWORD|TOKEN)",
    re.IGNORECASE,
)
_MAIL_SERVER = re.compile(r"\w*(SMTP|MAIL)\w*_(HOST|HOSTNAME|SERVER|ADDRESS|URL|DSN)|RELAY_?HOST", re.IGNORECASE)
_NAME = re.compile(r"(?<![\w.@-])(?<![^/]/)\.?([\w-]+(?:\.[\w-]+)+)(?![\w@-])")
"""A name with dots that is neither a part of a mail address nor a folder in a path."""


def is_queue(image: str) -> bool:
    """Return whether an image is that of a server which commonly keeps waiting jobs or mails."""
    return bool(_QUEUES.fullmatch(name_program(image)))


def is_signing_key(variable: str) -> bool:
    """Return whether an empty value commonly lets a visitor sign in. An empty key for another site's API does not."""
    return bool(_SIGNING_KEY.fullmatch(variable))


def list_host_names(text: str) -> set[str]:
    """Return what may be host names in a text, also in escaped or encoded URLs, and in ${NAME:-DEFAULT}."""
    plain = text.lower().replace("\\", "").replace("%2f", "/").replace(":-", ":")
    return set(_NAME.findall(re.sub(r"://[^/\s@]*@", "://", plain)))


def find_hosts(text: str, hosts: Collection[str], own_domain: str) -> set[str]:
    """Return the hosts that a text names. A wildcard among them does not stand for the preview's own names."""
    names = {it for it in list_host_names(text) if not is_within(it, own_domain)}
    return {it for it in names if it in hosts or f"*.{it.partition('.')[2]}" in hosts}


def names_mail_server(variable: str, value: str) -> bool:
    """Return whether a variable leads to a mail server outside of the project. A service's name has no dot."""
    return bool(_MAIL_SERVER.fullmatch(variable) and list_host_names(value) - {"127.0.0.1"})

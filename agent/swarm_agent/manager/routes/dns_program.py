"""A program that takes one step of DNS-01: `python dns_program.py STEP`, with JSON on standard input and output.

It is a process of its own, because dns-lexicon and dnspython cost memory, most providers set no timeout, and some log
their tokens. The agent never imports it.

It uses the providers without lexicon's `Client`, which downloads the public suffix list to guess the zone. The
providers drop the reasons that their APIs give, so the program reads them from the last HTTP answer.
"""

from __future__ import annotations

import argparse
import base64
import contextlib
import importlib
import ipaddress
import json
import re
import secrets
import sys
import time
from collections.abc import Callable, Iterable, Iterator
from typing import Any
from urllib.parse import quote, quote_plus

import dns.exception
import dns.flags
import dns.message
import dns.name
import dns.query
import dns.resolver
import requests

QUERY_TIMEOUT = 4.0  # seconds
POLL = 2.0  # seconds between questions to the zone's servers
MAX_ALIASES = 8
MAX_REASON = 200  # characters

_ERROR_KEY = re.compile(r"errors?", re.IGNORECASE)
_REASON_KEY = re.compile(r"errors?|(error_?)?(messages?|msg|description|detail|reason)", re.IGNORECASE)


class _DnsFault(Exception):
    """A step failed. The text is for users."""


# --- reading DNS -----------------------------------------------------------------------------------------------------


def locate(name: str, resolvers: list[str]) -> list[str]:
    """The zone and the name of the record that the CA will read for a site."""
    resolver = _resolver(resolvers)
    record = dns.name.from_text(f"_acme-challenge.{name.removeprefix('*.')}")
    for _ in range(MAX_ALIASES):
        alias = _values(resolver, record, "CNAME")
        sibling = dns.name.from_text(f"_{secrets.token_hex(6)}", record.parent())
        if not alias or alias == _values(resolver, sibling, "CNAME"):  # our record will hide a wildcard's CNAME
            zone = dns.resolver.zone_for_name(record.parent() if alias else record, resolver=resolver)
            return [one.to_text(omit_final_dot=True).lower() for one in (zone, record)]
        record = dns.name.from_text(alias[0])
    raise _DnsFault(f"the CNAME records form a loop through {record}")


def watch(zone: str, record: str, text: str, resolvers: list[str], seconds: float) -> str:
    """Wait until each of the zone's servers that answers has the record. Returns "", or what is missing at the end."""
    resolver, deadline = _resolver(resolvers), time.monotonic() + seconds
    while True:
        answers = {server: _has(resolver, server, record, text) for server in _found(resolver, zone, "NS")}
        behind = [server.rstrip(".") for server, has in answers.items() if has is False]
        if any(answers.values()) and not behind:
            return ""
        if time.monotonic() >= deadline:
            return f"{', '.join(behind)} did not have {record}" if behind else f"no server of {zone} answered"
        time.sleep(POLL)


def _has(resolver: dns.resolver.Resolver, server: str, record: str, text: str) -> bool | None:
    """Whether a server has the record; None if it gives no answer of its own."""
    question = dns.message.make_query(record, "TXT")
    for address in (one for kind in ("A", "AAAA") for one in _found(resolver, server, kind)):
        with contextlib.suppress(dns.exception.DNSException, OSError, EOFError):
            reply, _ = dns.query.udp_with_fallback(question, address, timeout=QUERY_TIMEOUT)
            if reply.flags & dns.flags.AA:
                return any(one.to_text() == f'"{text}"' for found in reply.answer for one in found)
    return None


def _resolver(addresses: list[str]) -> dns.resolver.Resolver:
    resolver = dns.resolver.Resolver(configure=not addresses)
    if addresses:
        resolver.nameservers = addresses
    resolver.lifetime = 3 * QUERY_TIMEOUT
    return resolver


def _values(resolver: dns.resolver.Resolver, name: dns.name.Name | str, kind: str) -> list[str]:
    try:
        return sorted(one.to_text() for one in resolver.resolve(name, kind, search=False))
    except (dns.resolver.NXDOMAIN, dns.resolver.NoAnswer):
        return []


def _found(resolver: dns.resolver.Resolver, name: str, kind: str) -> list[str]:
    try:
        return _values(resolver, name, kind)
    except dns.exception.DNSException:
        return []


# --- changing DNS ----------------------------------------------------------------------------------------------------


def create(provider: str, options: dict[str, str], zone: str, record: str, text: str) -> None:
    with _explained(options) as api, _session(provider, options, zone) as session:
        if provider == "cloudflare" and "zone_id" in options:
            _check_zone_id(session, record)
        if session.create_record("TXT", record, text) is False:
            raise _DnsFault(api.reason() or "it gave no reason")


def remove(provider: str, options: dict[str, str], zone: str, record: str, text: str) -> None:
    with _explained(options) as api, _session(provider, options, zone) as session:
        if session.delete_record(None, "TXT", record, text) is False:  # for some, it means that there is no record
            reason = api.reason()
            if session.list_records("TXT", record, text) or api.reason():  # some list nothing after an error
                raise _DnsFault(reason or "it gave no reason")


def _check_zone_id(session: Any, record: str) -> None:
    """Cloudflare takes a name of another domain for a relative one, and appends the zone's name."""
    zone = session._get(f"/zones/{session.domain_id}")["result"]["name"]
    if not dns.name.from_text(record).is_subdomain(dns.name.from_text(zone)):
        raise _DnsFault(
            f"the option zone_id selects only the zone {zone}; remove it, and give the token permissions for each zone"
        )


@contextlib.contextmanager
def _session(provider: str, options: dict[str, str], zone: str) -> Iterator[Any]:
    suffixes: Any = importlib.import_module("tldextract")
    suffixes.extract = suffixes.TLDExtract(suffix_list_urls=(), cache_dir=None)  # some providers call it themselves
    kind = importlib.import_module(f"lexicon._private.providers.{provider}").Provider
    own = _typed(kind, options) | {"domain": zone}  # `ddns` looks for the zone among its own options
    if provider == "ddns":
        _check_ddns(options)
    settings = {"provider_name": provider, "domain": zone, "ttl": own.pop("ttl"), provider: own}
    session = kind(importlib.import_module("lexicon.config").ConfigResolver().with_dict(settings))
    if provider == "ddns":
        session._run_query = _checked(session._run_query)
    session.authenticate()
    try:
        yield session
    finally:
        session.cleanup()


def _typed(kind: Any, options: dict[str, str]) -> dict[str, Any]:
    """The options with the types and defaults that the provider declares."""
    parser = argparse.ArgumentParser(add_help=False)
    kind.configure_parser(parser)
    declared = {action.dest: action for action in parser._actions}
    if options.keys() - {*declared, "ttl"}:  # not quoted, because it may be a part of a token
        raise _DnsFault(f"the secret has an unknown option; use {', '.join(declared)} or ttl")
    values = {name: action.default for name, action in declared.items()}
    for name in options.keys() & declared.keys():
        text, read = options[name], declared[name].type
        if declared[name].nargs != 0:
            values[name] = read(text) if callable(read) else text
        elif text.lower() in ("true", "false"):
            values[name] = text.lower() == "true"
        else:
            raise _DnsFault(f"the option {name} must be true or false")
    return values | {"ttl": int(options["ttl"]) if "ttl" in options else None}


def _check_ddns(options: dict[str, str]) -> None:
    """The provider's own errors for these mistakes name no option."""
    try:
        ipaddress.ip_address(options.get("ddns_server", ""))
    except ValueError:
        raise _DnsFault("the option ddns_server must be an IP address without a port") from None
    try:
        _algorithm, _name, key = options.get("auth_token", "").split(":")
        base64.b64decode(key)
    except ValueError:
        raise _DnsFault("the option auth_token must be ALGORITHM:KEY_NAME:KEY, with the key in base64") from None


def _checked(send: Callable[[dns.message.Message], dns.message.Message]) -> Callable[[dns.message.Message], None]:
    """The provider `ddns` reports success whatever the server answers."""

    def checked(update: dns.message.Message) -> None:
        if code := send(update).rcode():
            raise _DnsFault(f"the server answered {code.name}; let the key update TXT records in the zone")

    return checked


# --- saying why ------------------------------------------------------------------------------------------------------


class _LastAnswer:
    """What the provider's API has said last."""

    def __init__(self, hidden: Iterable[str]) -> None:
        self.response: requests.Response | None = None
        self._hidden = list(hidden)

    def reason(self) -> str:
        """The error that the answer reports; "" if it reports none."""
        if (response := self.response) is None:
            return ""
        try:
            texts = list(_reasons(response.json(), in_error=not response.ok))
        except ValueError:
            texts = [] if response.ok or "<" in response.text else [response.text]
        status = "" if response.ok else f"the API answered {response.status_code} {response.reason}"
        reason = without_secrets("; ".join(dict.fromkeys(texts)).strip() or status, self._hidden)
        return " ".join(reason.split())[:MAX_REASON]


def _reasons(value: object, *, in_error: bool, key: str = "message") -> Iterator[str]:
    """The messages in the errors of a JSON answer. Its other texts may be secret."""
    if isinstance(value, dict):
        for name, part in value.items():
            yield from _reasons(part, in_error=in_error or bool(_ERROR_KEY.fullmatch(name)), key=name)
    elif isinstance(value, list):
        for part in value:
            yield from _reasons(part, in_error=in_error, key=key)
    elif isinstance(value, str) and value and in_error and _REASON_KEY.fullmatch(key):
        yield value


@contextlib.contextmanager
def _explained(options: dict[str, str]) -> Iterator[_LastAnswer]:
    """Follow the HTTP answers of the block, and add the last one's reason to its exception."""
    last, send = _LastAnswer(options.values()), requests.Session.send

    def remembering(session: requests.Session, request: requests.PreparedRequest, **settings: Any) -> Any:
        last.response = None  # this request may get no answer
        last.response = send(session, request, **settings)
        return last.response

    requests.Session.send = remembering  # type: ignore[method-assign, assignment]  # providers make their own sessions
    try:
        yield last
    except _DnsFault:
        raise
    except (requests.exceptions.InvalidSchema, requests.exceptions.MissingSchema):
        raise _DnsFault("the API's URL in the secret must begin with https:// or http://") from None
    except Exception as error:
        described, reason = _described(error, options.values()), last.reason()
        if not reason and isinstance(error, json.JSONDecodeError | requests.JSONDecodeError):
            reason = "the answer is not JSON; check the API's URL, and that no login page is in front of it"
        raise _DnsFault(described if reason in described else f"{reason} ({described})") from None
    finally:
        requests.Session.send = send  # type: ignore[method-assign]


def _described(error: Exception, hidden: Iterable[str]) -> str:
    return without_secrets(f"{type(error).__name__}: {error}".removesuffix(": "), hidden)


def without_secrets(text: str, values: Iterable[str]) -> str:
    """An error's text without the options' values and their parts, and without the queries of addresses."""
    parts = {part for value in values for part in (value, *value.split(":")) if len(part) > 5}
    forms = {form for part in parts for form in (part, quote(part), quote_plus(part), repr(part)[1:-1])}
    for form in sorted(forms, key=len, reverse=True):
        text = text.replace(form, "…")
    return re.sub(r"\?\S+", "?…", text)


def main() -> None:
    steps: dict[str, Callable[..., object]] = {"locate": locate, "watch": watch, "create": create, "remove": remove}
    arguments = json.load(sys.stdin)
    try:
        with contextlib.redirect_stdout(sys.stderr):  # some providers print
            answer = {"result": steps[sys.argv[1]](**arguments)}
    except _DnsFault as fault:
        answer = {"error": str(fault)}
    except Exception as error:
        answer = {"error": _described(error, arguments.get("options", {}).values())}
    json.dump(answer, sys.stdout)


if __name__ == "__main__":
    main()

"""Sends a probe as a browser would: with its headers, and following redirects within the site with their cookies.

Requests go straight to a task, so they need no credentials and appear in no statistics of the router. A redirect only
chooses among the routes of the leader's order, so an application cannot send a probe to any other address.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Callable, Mapping, Sequence
from typing import NamedTuple

import aiohttp
from yarl import URL

from swarm_agent.model.routing.answer_checks import (
    LONGEST_PATH,
    NO_ANSWER,
    PROBE_TIMEOUT,
    Flaw,
    ProbeRoute,
    TaskProbe,
)
from swarm_agent.model.routing.route_messages import TaskListener

from .plan import Server

MOST_REDIRECTS = 10
BODY_TIMEOUT = 0.5  # seconds; a longer body may be an endless stream
REDIRECTS = (301, 302, 303, 307, 308)
HEADERS = {
    "User-Agent": "swarm-answer-check",
    "Accept": "text/html,application/xhtml+xml,application/xml;q=0.9,*/*;q=0.8",
    "Accept-Language": "en-US,en;q=0.9",
    "X-Forwarded-Proto": "https",
}

ChooseServer = Callable[[TaskListener], Server | None]


class ProbeAnswer(NamedTuple):
    """A response. `cookies` are its Set-Cookie headers, and `led_to` is the path at the end of redirects."""

    status: int = NO_ANSWER
    location: str = ""
    cookies: tuple[str, ...] = ()
    flaw: Flaw | None = None
    led_to: str = ""


async def send_request(server: Server, path: str, headers: Mapping[str, str]) -> ProbeAnswer:
    """Send one GET request to a task."""
    url = f"{server.protocol}://{server.address}:{server.port}{path}"
    name = headers["Host"] if server.protocol == "https" else None
    connector = aiohttp.TCPConnector(local_addr=(server.source, 0), ssl=False, force_close=True)
    session = aiohttp.ClientSession(connector=connector, max_field_size=65536, max_headers=256, auto_decompress=False)
    with contextlib.suppress(aiohttp.ClientError, OSError, ValueError):
        async with session, session.get(url, headers=headers, allow_redirects=False, server_hostname=name) as response:
            cookies = tuple(response.headers.getall("Set-Cookie", ()))
            location = response.headers.get("Location", "")
            return ProbeAnswer(response.status, location, cookies, await _read_body(response))
    return ProbeAnswer()


async def _read_body(response: aiohttp.ClientResponse) -> Flaw | None:
    try:
        async with asyncio.timeout(BODY_TIMEOUT):
            while await response.content.readany():
                pass
    except TimeoutError:
        return None
    except (aiohttp.ClientError, OSError):
        return Flaw.TRUNCATED
    return None


async def browse(server: Server, probe: TaskProbe, routes: Sequence[ProbeRoute], choose: ChooseServer) -> ProbeAnswer:
    """Return the last answer to a probe. `choose` finds the task for the target of a redirect."""
    with contextlib.suppress(TimeoutError):
        async with asyncio.timeout(PROBE_TIMEOUT):
            answer = await send_request(server, probe.path, _make_headers(server, probe.host, probe.prefix, {}))
            return await _follow_redirects(answer, URL(f"https://{probe.url}"), routes, choose)
    return ProbeAnswer()


async def _follow_redirects(
    answer: ProbeAnswer, url: URL, routes: Sequence[ProbeRoute], choose: ChooseServer
) -> ProbeAnswer:
    cookies: dict[str, str] = {}
    for _hop in range(MOST_REDIRECTS + 1):
        target = _read_target(answer, url)
        if target is None or (route := _find_route(routes, target)) is None:
            return answer
        url = target
        cookies |= {cookie.partition("=")[0]: cookie.partition(";")[0] for cookie in answer.cookies}
        if location := _redirect_as_router(route, url):
            answer = ProbeAnswer(308, location)
        elif route.listener is not None and (server := choose(route.listener)):
            path = "/" + url.raw_path_qs.removeprefix(route.prefix).removeprefix("/")
            answer = await send_request(server, path, _make_headers(server, url.raw_host or "", route.prefix, cookies))
        else:
            return answer
        answer = answer._replace(led_to=url.raw_path[:LONGEST_PATH])
    return ProbeAnswer(answer.status, flaw=Flaw.LOOP)


def _make_headers(server: Server, host: str, prefix: str, cookies: Mapping[str, str]) -> dict[str, str]:
    headers = HEADERS | {"Host": host, "X-Forwarded-Host": host, "X-Forwarded-Prefix": prefix}
    headers |= {"X-Forwarded-For": server.source, "X-Real-IP": server.source, "Cookie": "; ".join(cookies.values())}
    return {name: value for name, value in headers.items() if value}


def _read_target(answer: ProbeAnswer, url: URL) -> URL | None:
    """Return where a redirect leads, if that is a port of the routers."""
    if answer.status not in REDIRECTS or not answer.location:
        return None
    try:
        target = url.join(URL(answer.location))
        return target if target.scheme in ("http", "https") and target.is_default_port() else None
    except ValueError:
        return None


def _find_route(routes: Sequence[ProbeRoute], url: URL) -> ProbeRoute | None:
    """An exact name wins over a wildcard, then the longest prefix, and then the first route."""
    host = url.raw_host or ""
    for name in (host, f"*.{host.partition('.')[2]}"):
        matching = [route for route in routes if name in route.hosts and f"{url.path}/".startswith(f"{route.path}/")]
        if matching:
            return max(matching, key=lambda route: len(route.path))
    return None


def _redirect_as_router(route: ProbeRoute, url: URL) -> str:
    """Return where the route's own redirect leads (backends.py), or ""."""
    exact = route.path or "/"
    if route.redirect and url.raw_path == exact:
        return route.redirect + url.raw_path_qs.removeprefix(exact)
    if route.redirect.startswith("http"):
        return route.redirect.removesuffix("/") + url.raw_path_qs.removeprefix(route.path)
    return ""

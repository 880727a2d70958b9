"""A probe asks a real server as a browser does."""

import asyncio

import pytest

from swarm_agent.model.routing.answer_checks import Flaw, ProbeRoute, TaskProbe
from swarm_agent.model.routing.route_messages import TaskListener
from swarm_agent.router.plan import Server
from swarm_agent.router.probes import browse

WEB = TaskListener("web", "web")
ROUTES = [
    ProbeRoute(("shop.test", "*.shop.test"), "", WEB),
    ProbeRoute(("shop.test",), "/api", WEB, prefix="/api"),
    ProbeRoute(("shop.test",), "/foreign"),
    ProbeRoute(("www.shop.test",), "", redirect="https://shop.test"),
]
OK = "200 OK\r\n\r\n"


def redirect(location, more=""):
    return f"302 Found\r\nLocation: {location}\r\n{more}\r\n"


async def probe(respond):
    """Return the answer, and the heads of the requests that the server got."""
    heads = []

    async def serve(reader, writer):
        heads.append((await reader.readuntil(b"\r\n\r\n")).decode(errors="replace"))
        writer.write(f"HTTP/1.1 {respond(heads[-1])}".encode("latin-1"))
        writer.close()

    async with await asyncio.start_server(serve, "127.0.0.1") as listening:
        server = Server("task", "node", "127.0.0.1", listening.sockets[0].getsockname()[1], "127.0.0.1")
        return await browse(server, TaskProbe(WEB, "shop.test", "/"), ROUTES, lambda _: server), heads


@pytest.mark.parametrize(
    ("location", "followed"),
    [
        ("login?next=/", ["/login?next=/"]),
        ("http://SHOP.test/a", ["/a"]),
        ("//de.shop.test/a", ["/a"]),
        ("/api?x=1", ["/?x=1"]),
        ("/apiary", ["/apiary"]),
        ("https://www.shop.test/a", ["/a"]),
        ("/foreign/a", []),
        ("https://other.test/a", []),
        ("https://shop.test:8443/a", []),
        ("https://[", []),
        ("mailto:a@shop.test", []),
    ],
)
async def test_only_redirects_within_the_site_are_followed(location, followed):
    answer, heads = await probe(lambda head: redirect(location) if head.startswith("GET / ") else OK)
    assert [head.split()[1] for head in heads[1:]] == followed
    assert (answer.status, answer.flaw) == (200 if followed else 302, None)
    assert all("Accept: text/html" in head and "Accept-Language: en" in head for head in heads)


@pytest.mark.parametrize("value", ["1", "\xe4"])
async def test_a_redirect_that_sets_a_cookie_is_no_loop(value):
    first = redirect("/", f"Set-Cookie: seen={value}; Secure\r\n")
    answer, _ = await probe(lambda head: OK if "Cookie: seen=" in head else first)
    assert (answer.status, answer.flaw) == (200, None)


@pytest.mark.parametrize(
    ("response", "flaw"),
    [
        (redirect("https://shop.test/"), Flaw.LOOP),
        (redirect("https://www.shop.test/"), Flaw.LOOP),
        ("200 OK\r\nContent-Length: 10\r\n\r\nhalf", Flaw.TRUNCATED),
        ("200 OK\r\nTransfer-Encoding: chunked\r\n\r\n4\r\nhalf\r\n", Flaw.TRUNCATED),
        ("200 OK\r\n\r\nup to the end of the connection", None),
    ],
)
async def test_loops_and_truncated_bodies_are_flaws(response, flaw):
    answer, _ = await probe(lambda head: response)
    assert answer.flaw == flaw

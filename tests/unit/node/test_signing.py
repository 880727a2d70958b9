"""An external certificate authority is called before the cluster relies on it."""

import asyncio
import datetime

import pytest
from aiohttp import web
from aiohttp.test_utils import RawTestServer

from swarm_agent.pki import authority, tls
from swarm_agent.pki.authority import Authority, Identity
from swarm_agent.pki.files import NodeCertificate
from swarm_agent.rpc.server.signing import SigningFailed, _sign_externally, reaches

NOW = datetime.datetime.now(datetime.UTC)


def certificate(root: Authority, name: str) -> NodeCertificate:
    key = authority.new_key()
    identity = Identity(name, "manager", "c")
    cert = root.issue(authority.new_signing_request(key), identity, NOW, datetime.timedelta(days=1))
    return NodeCertificate(root.cert, cert, key)


async def test_one_reachable_authority_with_a_trusted_certificate_is_enough():
    own, outer, stranger = (Authority.create(NOW) for _ in range(3))
    member = certificate(own, "n")
    server = await asyncio.start_server(
        lambda reader, writer: writer.close(), "127.0.0.1", 0, ssl=tls.server_context(certificate(outer, "localhost"))
    )
    async with server:
        port = server.sockets[0].getsockname()[1]
        there, nobody = f"https://localhost:{port}/sign", "https://localhost:1/sign"
        assert await reaches([nobody, there], tls.external_context(member, outer.cert))
        assert not await reaches([nobody], tls.external_context(member, outer.cert))
        assert not await reaches([there], tls.external_context(member, stranger.cert))
        assert not await reaches([f"https://127.0.0.1:{port}/"], tls.external_context(member, outer.cert))
        assert not await reaches(["https://:99999/"], tls.external_context(member, outer.cert))


async def test_an_answer_without_a_certificate_is_an_error_that_names_the_authority():
    async def sign(_: web.Request) -> web.Response:
        return web.json_response({"success": True, "result": {}})

    root, csr = Authority.create(NOW), authority.new_signing_request(authority.new_key())
    context = tls.external_context(certificate(root, "n"), root.cert)
    async with RawTestServer(sign) as server:
        url = str(server.make_url("/sign"))
        with pytest.raises(SigningFailed, match=rf"external CA .*{url}"):
            await _sign_externally([url], root.cert, csr, Identity("n", "worker", "c"), context)

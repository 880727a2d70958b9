"""The local CA, users' own certificates, and the schedule of orders."""

import io
import re
import ssl

import pytest
from cryptography.hazmat.primitives.asymmetric import rsa
from msgspec.structs import replace

from swarm_agent.manager.routes import schedule, table
from swarm_agent.manager.routes.refusal import Refusal
from swarm_agent.manager.routes.schedule import DAY, HOUR
from swarm_agent.model.objects import Secret
from swarm_agent.model.routing.certificates import Certificate, Issuers
from swarm_agent.model.routing.router_settings import RouterSettings
from swarm_agent.pki import sites
from swarm_agent.pki.authority import Authority
from swarm_agent.store import archive
from swarm_agent.store.store import Store
from swarm_client.api.errors import ClientError
from tests.support.pebble import self_signed
from tests.support.waiting import until
from tests.unit.routes.kit import handshake

SHOP = "shop.example.com"


@pytest.fixture(autouse=True)
async def router(cluster):
    await cluster.set({"check_names": "off"})
    await cluster.add_router()


async def test_reserved_names_get_certificates_from_the_root_that_one_command_prints(cluster, tmp_path):
    names = ["localhost", "a.localhost", "a.test", "a.internal", "a.home.arpa", "*.shop.test", f"{'a' * 63}.b.test"]
    await cluster.service("shop", host=",".join(names))
    root = await cluster.ctl("route", "ca")
    for name in names:
        handshake(await cluster.new_certificate(name), root, name.replace("*", "any"), tmp_path)
    assert root != cluster.store.view().cluster().ca_cert


async def test_the_local_ca_cannot_vouch_for_a_public_name(cluster, tmp_path):
    issuers = cluster.store.view().get(Issuers, Issuers.ID)
    site = sites.issue_local(Authority(issuers.ca_cert, issuers.ca_key), SHOP, cluster.now())
    with pytest.raises(ssl.SSLError, match="permitted subtree violation"):
        handshake(site, issuers.ca_cert, SHOP, tmp_path)


async def test_a_local_certificate_is_renewed_in_time_and_on_request(cluster):
    await cluster.service("shop", host="a.test")
    first = await cluster.new_certificate("a.test")
    assert re.search(r"a\.test .*new certificate .*Swarm local CA", await cluster.ctl("route", "renew", "a.test"))
    second = cluster.served("a.test")
    assert second.private_key != first.private_key
    cluster.jump_to(cluster.now() + 59 * DAY)
    await cluster.settle()
    assert cluster.served("a.test") == second
    cluster.jump_to(cluster.now() + 2 * DAY)
    await cluster.new_certificate("a.test", second)


async def test_a_local_certificate_from_a_clock_that_was_ahead_is_replaced(cluster):
    cluster.jump_to(cluster.now() + 2 * DAY)
    await cluster.service("shop", host="a.test")
    early = await cluster.new_certificate("a.test")
    cluster.jump_to(cluster.now() - 2 * DAY)
    await cluster.new_certificate("a.test", early)
    assert cluster.record("a.test").not_before <= cluster.now()


async def test_without_the_local_ca_reserved_names_go_to_the_directory(cluster):
    await cluster.set({"local_ca": "off"})
    await cluster.service("shop", host="a.internal")
    await until(lambda: re.search(r"reach .*127\.0\.0\.1", cluster.route("a.internal").certificate.error))


async def test_a_backup_holds_certificates_and_keys_but_not_in_clear(cluster):
    await cluster.service("shop", host="a.test")
    served = await cluster.new_certificate("a.test")
    head = archive.ArchiveHead(created="", cluster_id="", node_id="", hostname="", index=1, term=1)
    data = b"".join(archive.write(head, cluster.store.snapshot(), b"a long secret"))
    assert served.private_key.splitlines()[1].encode() not in data
    restored = Store().load(archive.read(io.BytesIO(data), b"a long secret")[1]).view()
    assert table.route_table(restored) == cluster.table
    assert restored.all(Issuers) == cluster.store.view().all(Issuers)


async def test_an_own_certificate_serves_wildcards_and_is_replaced_by_a_label(cluster):
    cert, key = self_signed("*.example.com")
    issuer = self_signed("issuer.test")[0]
    await cluster.secret("all", key + issuer + cert)
    await cluster.service("shop", host=f"*.example.com,{SHOP}", certificate="all")
    first = await cluster.new_certificate(SHOP)
    assert (first.names, first.chain) == (("*.example.com", SHOP), cert + issuer)
    assert (cluster.route(SHOP).state, cluster.route(SHOP).certificate.source) == ("ready", "secret")
    assert "in use by the following service: shop" in (await cluster.door.call("DELETE", "/secrets/all"))[1]["message"]
    with pytest.raises(ClientError, match=rf"{SHOP} .*own .*swarm\.http\.certificate"):
        await cluster.ctl("route", "renew", SHOP)

    cert, key = self_signed(SHOP, key=rsa.generate_private_key(65537, 2048), days=10)
    await cluster.secret("cert", cert)
    await cluster.secret("key", key)
    await cluster.service("shop", host=SHOP, certificate="cert, key")
    assert (await cluster.new_certificate(SHOP, first)).chain == cert
    assert (await cluster.door.call("DELETE", "/secrets/all"))[0] == 204

    await cluster.door.call("DELETE", "/services/shop")
    await until(lambda: not cluster.store.view().all(Certificate))


async def test_a_stacks_secret_is_found_by_its_short_name(cluster):
    cert, key = self_signed(SHOP)
    await cluster.secret("tls", "another stack's")
    await cluster.secret("app_tls", cert + key)
    await cluster.service("app_shop", host=SHOP, certificate="tls", **{"com.docker.stack.namespace": "app"})
    assert (await cluster.new_certificate(SHOP)).chain == cert


async def test_services_that_share_a_name_share_the_certificate_that_lasts_longest(cluster):
    for name, days in (("shop", 10), ("api", 40), ("blog", 20)):
        await cluster.secret(name, "".join(self_signed(SHOP, days=days)))
        await cluster.service(name, host=SHOP, path=f"/{name}", certificate=name)
    await cluster.service("plain", host=SHOP)
    await cluster.settle()
    assert 39 * DAY < cluster.record(SHOP).not_after - cluster.now() < 40 * DAY


@pytest.mark.parametrize(
    ("make", "text"),
    [
        (lambda: self_signed(SHOP)[0], r"private key .* 0\b"),
        (lambda: self_signed(SHOP)[1], "no readable"),
        (lambda: self_signed(SHOP)[0] + self_signed(SHOP)[1], r"private key .*none"),
        (lambda: "".join(self_signed("*.shop.example.com", "example.com")), rf"{SHOP}.*'\*\.shop\.example\.com"),
        (lambda: "".join(self_signed(SHOP, start=-9, days=-1)), r"valid .*\dZ .*\dZ"),
        (lambda: "".join(self_signed(SHOP, start=1)), r"valid .*\dZ .*\dZ"),
        (lambda: "".join(self_signed(SHOP, key=rsa.generate_private_key(65537, 1024))), "2048 bits"),
        (lambda: "".join(self_signed(SHOP, *(f"n{n}.example.com" for n in range(900)))), r"limit .*15,360"),
        (
            lambda: "".join(self_signed(SHOP)).replace("KEY-----\n", "KEY-----\nProc-Type: 4,ENCRYPTED\n", 1),
            "passphrase",
        ),
    ],
)
async def test_an_unusable_certificate_is_refused(cluster, make, text):
    await cluster.secret("tls", make())
    status, answer = await cluster.declare("shop", {"host": SHOP, "certificate": "tls"})
    assert status == 400 and re.search(text, answer["message"])


async def test_the_end_of_an_own_certificate_is_announced(cluster):
    await cluster.secret("tls", "".join(self_signed(SHOP, days=90)))
    await cluster.service("shop", host=SHOP, certificate="tls")
    await cluster.new_certificate(SHOP)
    assert cluster.route(SHOP).warnings == []
    cluster.jump_to(cluster.now() + 80 * DAY)
    assert re.search(r"expires .* 9 days", cluster.route(SHOP).warnings[0])
    cluster.jump_to(cluster.now() + 10 * DAY)
    assert (cluster.route(SHOP).state, cluster.route(SHOP).certificate.state) == ("failing", "expired")


async def test_a_rollback_to_a_removed_secret_keeps_the_certificate_and_says_so(cluster):
    await cluster.secret("tls", "".join(self_signed(SHOP)))
    await cluster.service("shop", host=SHOP, certificate="tls")
    served = await cluster.new_certificate(SHOP)
    await cluster.store.update(lambda tx: tx.delete(Secret, tx.by_name(Secret, "tls").id))
    await until(lambda: "no secret tls" in "".join(cluster.route(SHOP).warnings))
    assert cluster.served(SHOP) == served


async def test_a_name_that_always_fails_stays_below_five_validations_an_hour():
    record, settings, attempts = Certificate(), RouterSettings(), []
    for _ in range(50):
        attempts.append(schedule.order_at(record, settings))
        record = schedule.failed(record, settings, Refusal("no"), attempts[-1])
    assert all(fifth - first > HOUR for first, fifth in zip(attempts, attempts[4:], strict=False))
    assert attempts[-1] - attempts[-2] == 4 * HOUR


async def test_no_advice_delays_a_renewal_until_the_expiry():
    record = replace(Certificate(), not_before=0, not_after=90 * DAY, renew_at=60 * DAY)
    advised = schedule.advised(record, 100 * DAY, 365 * DAY, now=0)
    assert (advised.renew_at, advised.advice_at) == (81 * DAY, DAY)

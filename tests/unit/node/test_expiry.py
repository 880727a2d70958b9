"""Real nodes on loopback start with certificates that expired ten days ago, as after 100 days without power."""

import asyncio
import datetime
import random
import re
from dataclasses import replace as changed
from unittest import mock

import msgspec
import pytest
from msgspec.structs import replace

from swarm_agent.identity import expiry
from swarm_agent.identity.state import StateFolder
from swarm_agent.manager.control import nodes as node_control
from swarm_agent.manager.control import roots
from swarm_agent.model.errors import HOST_REMOVED, BadRequest, ClusterError, Unavailable
from swarm_agent.model.host.management import ReadmissionRequest
from swarm_agent.model.objects import Node, NodeStatus
from swarm_agent.model.report.quorum import QuorumRequest
from swarm_agent.model.requests import InitRequest, JoinRequest
from swarm_agent.model.specs import CAConfig, SwarmSpec
from swarm_agent.model.times import parse_rfc3339
from swarm_agent.node import dismissal
from swarm_agent.node.role_switch import RoleSwitch
from swarm_agent.pki import authority, locking, tls
from swarm_agent.pki.authority import Authority
from swarm_agent.pki.files import NodeCertificate
from swarm_agent.pki.tokens import new_token
from swarm_agent.rpc.management_client import RemoteError, call, request_readmission
from swarm_agent.rpc.server import manager_calls, peers
from swarm_agent.status.hosts import node_problem
from swarm_agent.system.background import is_set_within
from tests.memory_store import memory_store
from tests.support.waiting import until
from tests.unit.node.whole_node import init_request
from tests.unit.ports import free_port

pytestmark = pytest.mark.timeout(180)

NOW = datetime.datetime.now(datetime.UTC)
DAY = datetime.timedelta(days=1)
PATIENCE = 60


class Site:
    """A cluster with a root that is 200 days old. Names that begin with m are managers, and m1 creates it."""

    def __init__(self, hosts, path):
        self.hosts, self.path, self.root = hosts, path, Authority.create(NOW - 200 * DAY)
        self.nodes, self.ids, self.addresses = {}, {}, {}

    async def form(self, *others, **options):
        first = await self.start("m1")
        spec = SwarmSpec(ca_config=CAConfig(signing_ca_cert=self.root.cert, signing_ca_key=self.root.key))
        request = init_request(spec=spec, **options)
        self.ids["m1"], self.addresses["m1"] = await first.init(request), request.listen_addr
        self.tokens, self.unlock_key = first.manager().cluster.join_tokens, first.manager().cluster.unlock_key
        for name in others:
            node, self.addresses[name] = await self.start(name), f"127.0.0.1:{free_port()}"
            token = self.tokens.manager if name.startswith("m") else self.tokens.worker
            await node.join(self.request(token, listen_addr=self.addresses[name]))
            self.ids[name] = node.node_id
        managers = sum(name.startswith("m") for name in self.ids)
        await until(lambda: all(len(node.remote_managers()) == managers for node in self.nodes.values()), PATIENCE)

    def request(self, token, **options):
        return JoinRequest(remote_addrs=[self.addresses["m1"]], join_token=token, **options)

    async def start(self, name):
        self.nodes[name] = await self.hosts.make(name)
        return self.nodes[name]

    async def stop(self, *names):
        await asyncio.gather(*(self.hosts.stop(name) for name in names))
        for name in names:
            del self.nodes[name]

    def folder(self, name):
        return StateFolder(self.path / name / "state").certificates

    def stored(self, name):
        return NodeCertificate.load(self.folder(name), locking.parse_unlock_key(self.unlock_key))

    def date(self, name, issued=NOW - 100 * DAY):
        """Replace a stopped node's certificate with the same one from another day."""
        old = self.stored(name)
        cert = self.root.issue(authority.new_signing_request(old.key), old.identity, issued, 90 * DAY)
        (self.folder(name) / "node.crt").write_text(cert)

    async def age(self, *names):
        await self.stop(*names)
        for name in names:
            self.date(name)

    async def active(self, *names):
        """Wait until these nodes work, each with its id and a regular certificate on its disk."""
        await until(lambda: all(self.nodes[name].local_state == "active" for name in names), PATIENCE)
        for name in names:
            holder = self.nodes[name].membership.certificates
            await until(lambda holder=holder: holder.temporary is None, PATIENCE)
            assert self.nodes[name].node_id == self.ids[name]
            assert not authority.has_name(holder.stored.cert, authority.TEMPORARY_NAME)
            assert NOW + 89 * DAY < holder.stored.valid_until < NOW + 91 * DAY

    async def write(self, change):
        def leader():
            return next((n.manager() for n in self.nodes.values() if n.is_manager and n.manager().is_leader), None)

        await (await until(leader, PATIENCE)).store.update(change)

    def node(self, name, on="m1"):
        return self.nodes[on].manager().store.view().get(Node, self.ids[name])

    async def demote(self, name):
        def change(tx):
            node = tx.get(Node, self.ids[name])
            tx.update(replace(node, spec=replace(node.spec, role="worker")))

        await self.write(change)
        await until(lambda: not self.node(name).raft_id, PATIENCE)

    async def remove(self, name):
        await self.write(lambda tx: node_control.remove_node(tx, self.ids[name], is_member=lambda _: False, force=True))


@pytest.fixture
def site(hosts, tmp_path):
    return Site(hosts, tmp_path)


async def test_the_only_manager_returns_by_itself_and_a_worker_with_the_token(site, caplog):
    await site.form("w")
    await site.age("w", "m1")
    manager, worker = await site.start("m1"), await site.start("w")
    await manager.settled()
    assert manager.local_state == "active", "the first request after the start must not see the error"
    await site.active("m1")
    await worker.settled()
    assert worker.local_state == "error"
    assert f"expired on {NOW - 10 * DAY:%Y-%m-%d}" in worker.error and "`swarm init`" in worker.error
    assert re.search(r"keeps .* id .* volumes", caplog.text)

    await worker.join(site.request(site.tokens.worker))
    await site.active("w")
    await until(lambda: site.node("w").status.state == "ready")
    assert site.stored("w").identity.role == "worker" and len(manager.manager().store.view().all(Node)) == 2
    with pytest.raises(Unavailable, match="already part of a swarm"):
        await worker.join(site.request(site.tokens.worker))


async def test_three_locked_managers_return_once_two_are_unlocked(site):
    await site.form("m2", "m3", auto_lock_managers=True)
    await until(lambda: all(node.membership.certificates.keys.lock for node in site.nodes.values()), PATIENCE)
    await site.age("m1", "m2", "m3")
    before = site.stored("m1")
    first, second, third = [await site.start(name) for name in ("m1", "m2", "m3")]
    assert first.local_state == "locked"
    unlocking = asyncio.create_task(first.unlock(site.unlock_key))
    await until(lambda: first.membership and first.membership.certificates.temporary, PATIENCE)
    assert "other managers" in first.error and "unlock" in first.error
    assert site.stored("m1") == before, "the temporary certificate must not reach the disk"
    await second.unlock(site.unlock_key)
    await unlocking
    await site.active("m1", "m2")
    await third.unlock(site.unlock_key)
    await site.active("m3")
    with pytest.raises(locking.Locked):
        NodeCertificate.load(site.folder("m1"))


async def test_a_root_rotation_ends_after_the_return(site):
    await site.form("m2", "m3", "w")
    await site.age("w", "m3")  # these never hear of the next root
    following = Authority.create(NOW - 150 * DAY)
    wanted = CAConfig(signing_ca_cert=following.cert, signing_ca_key=following.key)
    await site.write(lambda tx: tx.update(roots.with_root_of(tx.cluster(), wanted, NOW)))
    issuer = roots.tls_info("", following.cert).cert_issuer_public_key
    await until(lambda: all(site.node(n).description.tls_info.cert_issuer_public_key == issuer for n in site.nodes))
    link = site.nodes["m1"].manager().cluster.cross_signed
    await site.stop("m1", "m2")
    site.root = following
    for name in ("m1", "m2"):
        site.date(name)
        with (site.folder(name) / "node.crt").open("a") as file:
            file.write(link)
    for name in ("m1", "m3", "w"):
        await site.start(name)
    await site.active("m1", "m3")
    await site.nodes["w"].join(site.request(site.tokens.worker))
    await until(lambda: not site.nodes["m1"].manager().cluster.root_rotation_in_progress, PATIENCE)
    await site.start("m2")  # its store has the rotation as running
    await site.active("m2", "w")
    await until(lambda: site.stored("m2").root == site.stored("w").root == following.cert, PATIENCE)


async def test_a_former_manager_gains_nothing_from_the_roots_key(site):
    await site.form("m2", "m3")
    await site.age("m3")
    await site.demote("m3")
    former = await site.start("m3")
    holder = former.membership.certificates
    await until(lambda: holder.temporary, PATIENCE)

    async def refused(text):
        for method, path in (("GET", "/v1/raft?member=7"), ("GET", "/v1/session"), ("POST", "/v1/renew")):
            with pytest.raises(RemoteError, match=text):
                await call(method, site.addresses["m1"], path, holder.client_context(), connect_timeout=PATIENCE)

    await refused("is no longer a manager")
    assert former.local_state == "error" and "other managers" in former.error and "`swarm init`" in former.error
    await site.remove("m3")
    await until(lambda: site.node("m3") is None)
    await refused("was removed from the cluster")
    await site.write(lambda tx: tx.update(replace(tx.cluster(), blacklisted={})))  # as after some months
    await until(lambda: not site.nodes["m1"].manager().cluster.blacklisted)
    await refused("is not in this manager's list of nodes")
    with pytest.raises(RemoteError, match=r"removed .*`docker --context swarm swarm leave --force`"):
        await former.join(site.request(site.tokens.manager))


async def test_a_demoted_manager_returns_as_a_worker_whatever_its_token(site):
    await site.form("m2", "m3")
    await site.age("m3")
    await site.demote("m3")
    former = await site.start("m3")
    await former.join(site.request(site.tokens.manager))
    await site.active("m3")
    await until(lambda: not former.is_manager, PATIENCE)
    assert site.stored("m3").identity.role == "worker"


async def test_former_managers_form_no_second_cluster_after_a_recovery(site, caplog):
    await site.form("m2", "m3")
    await site.age("m1", "m2", "m3")
    survivor = await site.start("m1")
    await until(lambda: survivor.membership.certificates.temporary, PATIENCE)
    await survivor.recover_quorum(QuorumRequest(lost=[site.ids["m2"], site.ids["m3"]]))
    await site.active("m1")
    caplog.clear()
    caplog.set_level("INFO")
    former = [await site.start(name) for name in ("m2", "m3")]
    await until(lambda: all(node.error == HOST_REMOVED and not node.is_manager for node in former), PATIENCE)
    assert "is now the leader" not in caplog.text


@pytest.fixture
async def former(site, monkeypatch):
    """Two expired managers that have elected each other, after m1 forced a new cluster."""
    monkeypatch.setattr(dismissal, "PERIOD", 0.2)
    await site.form("m2", "m3")
    await site.age("m1", "m2", "m3")
    survivor = await site.start("m1")
    await until(lambda: survivor.membership.certificates.temporary, PATIENCE)
    await survivor.init(InitRequest(force_new_cluster=True))
    await site.active("m1")
    nodes = [await site.start(name) for name in ("m2", "m3")]
    await until(lambda: any(node.manager().raft.is_leader for node in nodes), PATIENCE, despite=(Unavailable,))
    await asyncio.gather(*map(wait_for_whole_round, nodes))
    return nodes


async def wait_for_whole_round(node):
    """Wait until the manager has asked the two others and acted on their answers, or is free to lead."""
    watch = node.manager().dismissal
    with mock.patch.object(watch, "exchange", wraps=watch.exchange) as exchange:
        await until(lambda: exchange.call_count > 2 or watch.checked.is_set(), PATIENCE)


async def test_former_managers_do_not_renew_each_other_after_a_forced_new_cluster(site, former):
    watches = [node.manager().dismissal for node in former]
    assert all("`swarm init`" in node.error and not node.manager().is_leader for node in former)
    for node in former:
        await node.join(site.request(site.tokens.manager))
    await site.active("m2", "m3")
    await until(lambda: not any(node.is_manager for node in former), PATIENCE)
    assert not any(watch.checked.is_set() for watch in watches)


async def test_former_managers_stay_refused_while_the_real_manager_is_down(site, former):
    await site.stop("m1")
    await asyncio.gather(*map(wait_for_whole_round, former))
    assert not any(node.manager().dismissal.checked.is_set() for node in former)
    assert all("`swarm init`" in node.error for node in former)


async def test_a_former_manager_that_is_readmitted_during_a_round_does_not_lead(site, former, monkeypatch):
    node, is_asking = former[0], asyncio.Event()
    watch, certificates = node.manager().dismissal, node.membership.certificates
    exchange = watch.exchange

    async def answer_after_the_readmission(address, seconds):
        position = await exchange(address, seconds)
        is_asking.set()
        await until(lambda: certificates.temporary is None, PATIENCE)
        return position

    monkeypatch.setattr(watch, "exchange", answer_after_the_readmission)
    monkeypatch.setattr(RoleSwitch, "become_worker", mock.AsyncMock())  # it would end the round
    await is_asking.wait()
    await node.join(site.request(site.tokens.manager))
    assert certificates.stored.identity.role == "worker"
    assert not await is_set_within(watch.checked, 1)


async def test_a_refused_manager_may_lead_once_it_is_accepted(former, monkeypatch):
    """A manager whose log lags refuses a newer manager only until it has caught up."""

    def accept_only_the_question(request):  # any other accepted request could make the node a worker
        return None if request.path_qs == "/v1/raft" else peers.manager_of(request)

    monkeypatch.setattr(manager_calls, "manager_of", accept_only_the_question)
    assert await is_set_within(former[0].manager().dismissal.checked, PATIENCE)


async def test_without_the_roots_key_a_forced_new_cluster_changes_nothing(site):
    await site.form("m2")
    await site.write(lambda tx: tx.update(replace(tx.cluster(), ca_key="")))
    await site.write(lambda tx: tx.update(replace(tx.cluster(), subnet_size=25)))  # stores that the first is committed
    await site.age("m1", "m2")
    survivor = await site.start("m1")
    await until(lambda: re.search(r"root .*private key", survivor.error), PATIENCE)
    with pytest.raises(Unavailable, match="nothing was changed"):
        await survivor.init(InitRequest(force_new_cluster=True))
    assert len(survivor.manager().raft.membership.voters) == 2


async def test_a_manager_replaces_a_certificate_from_a_clock_that_was_ahead(site):
    await site.form()
    await site.stop("m1")
    site.date("m1", NOW + 400 * DAY)
    await site.start("m1")
    await site.active("m1")


@pytest.mark.parametrize("days", [-150, 400])
async def test_a_wrong_clock_leaves_nothing_behind(site, monkeypatch, days):
    await site.form("m2")
    await site.stop("m2")  # without a quorum, nobody renews
    membership, before = site.nodes["m1"].membership, site.stored("m1")
    with monkeypatch.context() as wrong:
        wrong.setattr(expiry, "_now", lambda: NOW + days * DAY)
        membership.expiry.check()
        shown = membership.certificates.current.cert
        assert authority.is_valid(shown, NOW + days * DAY) and authority.is_valid(shown, NOW)
    membership.expiry.check()
    assert membership.certificates.current == site.stored("m1") == before


async def test_a_request_that_is_not_the_nodes_own_is_refused(site):
    await site.form("w")
    await site.age("w")
    worker, expired, managers = await site.start("w"), site.stored("w"), [site.addresses["m1"]]
    with pytest.raises(ClusterError, match="valid join token is necessary"):
        await worker.join(site.request(new_token(site.root.cert, random.Random(1))))
    with pytest.raises(BadRequest, match=r"addresses .*expired"):
        await worker.join(site.request(site.tokens.worker, advertise_addr="127.0.0.9"))
    assert site.stored("w") == expired and worker.local_state == "error"

    request, first = authority.new_signing_request(expired.key), site.stored("m1")
    foreign = Authority.create(NOW).issue(request, expired.identity, NOW, DAY)
    by_a_node = Authority(expired.cert, expired.key).issue(request, first.identity, NOW - 20 * DAY, DAY)
    by_a_node += expired.cert
    for certificate, text in (
        (changed(expired, key=authority.new_key()), r"not signed .*key"),
        (changed(expired, cert=foreign), r"certificate .*this cluster"),
        (changed(expired, cert=by_a_node), r"certificate .*this cluster"),
        (changed(expired, cert="text"), r"expired certificate .*parsed"),
        (first, r"manager.* join token"),
    ):
        with pytest.raises(RemoteError, match=text):
            await request_readmission(managers, site.tokens.worker, certificate)
    body = ReadmissionRequest(token=site.tokens.worker, csr=request, certificate=expired.cert, proof=b"")
    with pytest.raises(RemoteError, match=r"not signed .*key"):
        await call("POST", managers[0], "/v1/readmit", tls.root_only_context(expired.root), msgspec.json.encode(body))


async def test_an_old_disk_and_the_token_do_not_take_the_place_of_a_running_node(site):
    await site.form("w")
    await until(lambda: site.node("w").status.state == "ready", PATIENCE)
    present, key = site.stored("w"), authority.new_key()
    cert = site.root.issue(authority.new_signing_request(key), present.identity, NOW - 100 * DAY, 90 * DAY)
    with pytest.raises(RemoteError, match=r"newer certificate.*swarm leave --force"):
        await request_readmission([site.addresses["m1"]], site.tokens.worker, changed(present, cert=cert, key=key))
    await request_readmission([site.addresses["m1"]], site.tokens.worker, present)  # a session can outlast its end


async def test_a_demoted_manager_dismisses_nobody_after_a_session_with_its_earlier_certificate(site):
    await site.form("m2", "m3")
    await site.stop("m3")
    await site.demote("m3")
    latest, manager, address = site.stored("m3"), site.nodes["m1"].manager(), site.addresses["m1"]
    site.date("m3", NOW - 60 * DAY)  # a renewal leaves the earlier one valid
    with pytest.raises(RemoteError, match="WebSocket"):
        await call("GET", address, "/v1/session", tls.of_managers(tls.client_context(site.stored("m3"))))
    position = replace(manager.dismissal.position(), raft_id=7, dismissed=[manager.raft.id])
    context = tls.of_managers(tls.client_context(latest))
    await call("POST", address, "/v1/position", context, msgspec.json.encode(position))
    assert not manager.dismissal.dismissed


def test_the_problem_of_a_node_that_is_down_names_its_expired_certificate():
    node = Node(id="n", status=NodeStatus(state="down", message="heartbeat"), certified_until="2026-03-01T00:00:00Z")
    view = memory_store().view()
    assert node_problem(view, node, parse_rfc3339("2026-02-28T00:00:00Z")).reason == "heartbeat"
    assert "expired on 2026-03-01" in node_problem(view, node, parse_rfc3339("2026-03-02T00:00:00Z")).reason

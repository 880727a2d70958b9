"""The plan of a restore, from a real store's contents, and the signs that the original cluster still runs."""

import datetime
import re
import socket
import ssl
import threading

import msgspec
import pytest
from ansible_collections.swarm.cluster.plugins.module_utils import restore_signs

from swarm_agent.backups.state_contents import SavedContents, SavedHost, SavedName, SavedVolume
from swarm_agent.model.backup import restoring
from swarm_agent.model.backup.backups import Snapshot
from swarm_agent.model.stack.access import AccessKey, Grant
from swarm_agent.pki import authority, tls
from swarm_agent.pki.authority import Authority, Identity
from swarm_agent.pki.files import NodeCertificate
from swarm_client.operations import restore_plan

NOW = datetime.datetime(2030, 1, 1, 9, tzinfo=datetime.UTC).timestamp()
STATE = Snapshot(id="5" * 64, time="2030-01-01T08:30:00.000000000Z", dump=True)
DATA = Snapshot(id="d" * 64, time="2030-01-01T03:00:00.000000000Z")
OLD = [SavedHost(id=f"id{it}", hostname=f"host{it}", address=f"192.0.2.{it}") for it in (1, 2, 3)]


def host(name, address, **more):
    about = {"manager": True, "router": True, "floating": "", "local_state": "absent", "node_id": ""}
    return {"name": name, "hostname": name, "address": address, "reached": address, **about, **more}


def plan(hosts=None, abandon=False, trial=False, signs=(), **contents):
    saved = msgspec.to_builtins({"Snapshot": STATE, "Newest": STATE, "Contents": SavedContents(hosts=OLD, **contents)})
    hosts = hosts or [host("new", "10.9.0.1")]
    return restore_plan.make_plan(saved, hosts, NOW, abandon=abandon, trial=trial, signs=list(signs))


def test_the_plan_has_the_age_of_the_state_and_of_each_volume():
    found = plan(volumes=[SavedVolume(name="db", node_id="id2", snapshot=DATA)], built={"shop_web": "shop"})
    text = "\n".join(found["lines"])
    assert "state from backup 55555555 of 2030-01-01 08:30:00 UTC (30 minutes old)" in text
    assert "Volume db gets backup dddddddd of 2030-01-01 03:00:00 UTC (6 hours old)" in text
    assert re.search(r"shop .*`swarm deploy`", text) and found["refusals"] == []


def test_the_plan_lists_who_can_log_in():
    keys = [
        AccessKey(name="anna", grant=Grant(stacks=["blog"]), expires_at="2030-01-01T09:00:01Z"),
        AccessKey(name="ci", grant=Grant(role="deploy", stacks=["blog", "shop"])),
        AccessKey(name="expired", grant=Grant(stacks=["blog"]), expires_at="2030-01-01T08:59:59Z"),
    ]
    assert [
        line for line in plan(access_keys=keys, page_tokens=["wall"])["lines"] if "log in" in line or "wall" in line
    ] == [
        "Access key anna can log in, with the role view for blog.",
        "Access key ci can log in, with the role deploy for blog, shop.",
        "These tokens of the web page are valid: wall.",
    ]


@pytest.mark.parametrize(
    ("hosts", "heirs"),
    [
        ([host("a", "10.9.0.1"), host("b", "10.9.0.2")], ["a", "b", "a"]),
        ([host("a", "192.0.2.3"), host("host1", "10.9.0.2"), host("c", "10.9.0.3")], ["host1", "c", "a"]),
        ([host("host2", "192.0.2.1"), host("host1", "192.0.2.2")], ["host1", "host2", "host2"]),
    ],
)
def test_an_old_host_is_succeeded_by_name_then_by_address_then_evenly(hosts, heirs):
    successors = plan(hosts)["successors"]
    assert [successors[old.id] for old in OLD] == heirs


@pytest.mark.parametrize(
    ("contents", "refusal"),
    [
        ({"volumes": [SavedVolume(name="db", problem="it has no backups")]}, "db cannot be restored: it has no"),
        ({"volumes": [SavedVolume(name="db", snapshot=STATE)]}, "db cannot be restored: its backup is a dump"),
        ({"unmanaged": {"wiki": ["folder /srv"]}}, "wiki would start without its folder /srv"),
    ],
)
def test_data_without_a_backup_needs_a_flag(contents, refusal):
    first, advice = plan(**contents)["refusals"]
    assert refusal in first and "swarm_abandon_volumes" in advice
    assert plan(abandon=True, **contents)["refusals"] == []


def test_a_living_original_allows_only_a_trial():
    assert "swarm_restore_trial" in plan(signs=["it answers"], abandon=True)["refusals"][-1]
    assert plan(signs=["it answers"], trial=True)["refusals"] == []


@pytest.mark.parametrize(
    ("contents", "note"),
    [
        ({"floating": ["192.0.2.10"]}, "swarm_router_address=192.0.2.10"),
        ({"unknown_volumes": ["wiki"]}, "swarmctl volume restore wiki ID"),
        ({"unlisted": ["cannot list it"]}, "missing here: cannot list it"),
        ({"autolock": True}, "unlock-key"),
        ({"names": [SavedName(name="shop.test", not_after=1)]}, "certificate of shop.test has expired"),
        ({"subnets": ["10.9.0.0/24"]}, "10.9.0.0/24"),
    ],
)
def test_the_plan_names_what_needs_attention(contents, note):
    assert note in "\n".join(plan(**contents)["lines"])
    assert note not in "\n".join(plan()["lines"])


def test_settings_of_the_state_outlast_the_inventorys_defaults():
    assert plan(data_path_port=4789, certificate_seconds=90 * 86400)["variables"] == {}
    assert plan(data_path_port=4790, certificate_seconds=3600)["variables"] == {
        "swarm_cluster_settings": {"data_path_port": 4790},
        "swarm_certificates_expiry": "3600s",
    }
    assert plan(encrypted=True)["encrypted"] and plan([host("a", "192.88.99.1")])["encrypted"]
    assert not plan()["encrypted"]


def test_only_members_of_the_unfinished_restore_are_accepted():
    hosts = [
        host("empty", "", local_state="inactive"),
        host("ours", "", local_state="active", node_id="one"),
        host("joining", "", local_state="pending"),
        host("other", "", local_state="active", node_id="two"),
    ]
    assert restore_plan.find_foreign_hosts(hosts, ["one"]) == ["other"]
    assert restore_plan.find_foreign_hosts(hosts, []) == ["ours", "joining", "other"]


def test_the_agent_reads_the_mark_as_the_module_writes_it():
    for stage in (restore_plan.PAUSED, restore_plan.RESUMED):
        progress = restore_plan.Progress(stage, "a", "b")
        labels = {restore_plan.LABEL: str(progress)}
        assert restore_plan.read_progress(labels) == progress
        assert restoring.is_paused(labels) == (stage == restore_plan.PAUSED)


def test_a_later_state_backup_is_the_originals_unless_the_backups_are_on_again():
    newest = msgspec.to_builtins(STATE)

    def signs(stage, newest_at_the_start):
        return restore_plan.describe_later_backups(newest, restore_plan.Progress(stage, "chosen", newest_at_the_start))

    message = signs(restore_plan.PAUSED, "earlier")[0]
    assert "state backup" in message and "2030-01-01T08:30:00Z" in message
    assert signs(restore_plan.PAUSED, STATE.id) == signs(restore_plan.RESUMED, "earlier") == []


def test_only_names_that_lead_elsewhere_must_change():
    hosts = [host("a", "10.9.0.1", reached="198.51.100.1"), host("b", "10.9.0.2", router=False)]
    found = {"right.test": ["198.51.100.1"], "half.test": ["192.0.2.1", "198.51.100.1"], "none.test": []}
    half, none = restore_plan.describe_dns_changes(found, hosts)
    assert half.startswith("Point half.test to 198.51.100.1 ") and none.endswith("no address.")


def certified():
    now, key = datetime.datetime.now(datetime.UTC), authority.new_key()
    root, request = Authority.create(now), authority.new_signing_request(key)
    cert = root.issue(request, Identity("node", "manager", "cluster"), now, datetime.timedelta(days=1))
    return NodeCertificate(root.cert, cert, key)


@pytest.fixture
def server():
    """A manager's certificate, and the port on loopback that serves it."""
    certificate = certified()
    context = tls.server_context(certificate)

    def serve():
        while True:
            try:
                connection = listener.accept()[0]
            except OSError:
                return
            with connection:
                try:
                    context.wrap_socket(connection, server_side=True).close()
                except (ssl.SSLError, ConnectionError):
                    continue

    with socket.create_server(("127.0.0.1", 0)) as listener:
        thread = threading.Thread(target=serve)
        thread.start()
        yield certificate, listener.getsockname()[1]
        listener.shutdown(socket.SHUT_RDWR)
        thread.join()


def test_only_the_clusters_own_keys_are_a_sign_of_life(server):
    own, port = server
    old = SavedHost(hostname="host1", address="127.0.0.1", manager=f"127.0.0.1:{port}", router=True)

    def signs(certificate, new_hosts=()):
        names = [SavedName(name="shop.test", certificate=certificate.cert)]
        contents = msgspec.to_builtins(SavedContents(root=certificate.root, hosts=[old], names=names))
        return restore_signs.signs_of_life(contents, new_hosts, is_begun=True, port=port)

    manager, site = signs(own)
    assert "manager host1 answers" in manager and "serves shop.test" in site
    assert signs(certified()) == [] and signs(own, ["127.0.0.1"]) == []

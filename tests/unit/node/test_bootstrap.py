"""The first objects of a cluster, and the validation of init requests."""

import datetime
import random

import pytest

from swarm_agent.identity.state import SavedState
from swarm_agent.model.base import encode
from swarm_agent.model.errors import BadRequest, ClusterError
from swarm_agent.model.requests import InitRequest
from swarm_agent.node import bootstrap
from swarm_agent.pki.authority import Authority
from swarm_agent.pki.tokens import parse_token, root_digest

NOW = datetime.datetime(2026, 1, 1, tzinfo=datetime.UTC)


def first_objects() -> bootstrap.FirstObjects:
    state = SavedState(
        node_id="n" * 25, cluster_id="c" * 25, role="manager", listen="0.0.0.0", listen_port=2377,
        advertise="192.168.0.1", advertise_port=2377, data_path="192.168.0.1", managers=[], raft_id=7,
    )  # fmt: skip
    settings = bootstrap.with_defaults(InitRequest(availability="drain"))
    return bootstrap.found(settings, state, "host1", Authority.create(NOW), random.Random(1))


def test_the_first_node_is_a_manager_and_the_leader():
    node = first_objects().node
    assert (node.spec.role, node.spec.availability, node.raft_id) == ("manager", "drain", 7)
    assert node.manager_status.leader and node.manager_status.addr == "192.168.0.1:2377"


def test_both_tokens_belong_to_the_clusters_root():
    cluster = first_objects().cluster
    worker, manager = cluster.join_tokens.worker, cluster.join_tokens.manager
    assert parse_token(worker) == parse_token(manager) == root_digest(cluster.ca_cert)
    assert worker != manager


def test_clients_never_see_keys():
    cluster = first_objects().cluster
    shown = encode(cluster).decode()
    assert cluster.ca_key and "PRIVATE KEY" not in shown and cluster.gossip_keys[0] not in shown


def test_the_ingress_network_exists_from_the_start():
    ingress = first_objects().ingress
    assert ingress.spec.ingress and ingress.spec.name == "ingress"


def test_pools_have_defaults():
    assert bootstrap.check_pools([], 0) == bootstrap.check_pools([], 40) == (["10.0.0.0/8"], 24)
    assert bootstrap.check_pools(["172.30.0.0/16"], 26) == (["172.30.0.0/16"], 26)


@pytest.mark.parametrize(
    ("pools", "size", "text"),
    [
        (["10.0.0.0/8"], 30, "subnet size is out of range: 30"),
        (["10.0.0.0/26"], 24, "Subnet size is too small for pool"),
        (["nonsense"], 24, "invalid base pool nonsense: invalid CIDR address: nonsense"),
        (["10.0.0.1/8"], 24, r"10\.0\.0\.1/8.* 10\.0\.0\.0/8"),
        (["10.0.0.0/8"], 7, 'invalid CIDR: "10.0.0.0/8". Subnet size is too small for pool: 7'),
        (["10.0.0.0/8", "10.5.0.0/16"], 24, "overlaps"),
    ],
)
def test_bad_pools_are_refused(pools, size, text):
    with pytest.raises(BadRequest, match=text):
        bootstrap.check_pools(pools, size)


def test_the_data_path_port_has_a_range():
    assert bootstrap.check_data_path_port(0) == 4789
    for port in (1, 1023, 49152, 70000, -1):
        with pytest.raises(BadRequest, match="not in valid range"):
            bootstrap.check_data_path_port(port)


def test_availability_is_one_of_three():
    assert bootstrap.check_availability("") == "active"
    assert bootstrap.check_availability("Drain") == "drain"
    with pytest.raises(ClusterError, match="invalid Availability"):
        bootstrap.check_availability("asleep")

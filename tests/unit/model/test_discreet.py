"""Objects that can appear in a log, a traceback or an assertion hide their keys, tokens, secrets and passwords."""

import pytest

from swarm_agent.model.backup.offsite import OffsiteRequest
from swarm_agent.model.host.management import CertificateRequest, ReadmissionRequest
from swarm_agent.model.objects import Cluster, JoinTokens, Node, Secret, Service, Task
from swarm_agent.model.requests import InitRequest, JoinRequest, RestoreRequest, UnlockRequest
from swarm_agent.model.routing.certificates import AcmeOrder, Certificate, Issuers
from swarm_agent.model.session import Assignments, Welcome
from swarm_agent.model.specs import CAConfig, SecretSpec, SwarmSpec

HIDDEN = "very-hidden-word"


@pytest.mark.parametrize(
    "found",
    [
        Cluster(id="c1", ca_key=HIDDEN, next_ca_key=HIDDEN, unlock_key=HIDDEN, row_key=HIDDEN, gossip_keys=[HIDDEN]),
        Cluster(id="c1", join_tokens=JoinTokens(worker=HIDDEN, manager=HIDDEN)),
        SwarmSpec(ca_config=CAConfig(signing_ca_key=HIDDEN, force_rotate=3)),
        InitRequest(spec=SwarmSpec(ca_config=CAConfig(signing_ca_key=HIDDEN))),
        Secret(id="s1", spec=SecretSpec(name="word", data=HIDDEN)),
        Assignments(complete=True, secrets=[Secret(id="s1", spec=SecretSpec(data=HIDDEN))]),
        Service(id="s1", registry_auth=HIDDEN),
        Task(id="t1", registry_auth=HIDDEN),
        JoinRequest(join_token=HIDDEN),
        UnlockRequest(unlock_key=HIDDEN),
        RestoreRequest(path="/x", secret=HIDDEN),
        CertificateRequest(token=HIDDEN, csr="x"),
        ReadmissionRequest(token=HIDDEN, csr="x", certificate="x", proof=b"x"),
        OffsiteRequest(keys=HIDDEN, password=HIDDEN),
        Issuers(ca_key=HIDDEN, account_key=HIDDEN),
        Welcome(
            node=Node(id="n1"),
            cluster_id="c1",
            heartbeat=5,
            managers=[],
            gossip_keys=[HIDDEN],
            gossip_seeds=[],
            networks=[],
            root_ca="",
            data_path_port=4789,
        ),
    ],
    ids=lambda found: type(found).__name__,
)
def test_sensitive_fields_are_hidden(found):
    shown = f"{found!r} {found} {[found]} {ValueError(found)!r}"
    assert HIDDEN not in shown and type(found).__name__ in shown and "…" in shown


def test_the_keys_of_a_site_are_hidden():
    order = AcmeOrder(directory="https://ca.example", private_key=HIDDEN)
    assert HIDDEN not in repr([order, Certificate(id="shop.example", private_key=HIDDEN, order=order)])


def test_other_fields_are_shown():
    assert (
        repr(SecretSpec(name="word", data=HIDDEN))
        == "SecretSpec(name='word', labels={}, data=…, driver=None, templating=None)"
    )
    assert "data=''" in repr(SecretSpec(name="word"))
    assert "force_rotate=3" in repr(CAConfig(force_rotate=3))

"""Only the answer to a probe in clear text proves that the cluster can do without WireGuard."""

from dataclasses import replace

from swarm_agent.dataplane.probes.clear_proof import ClearProof
from swarm_agent.dataplane.probes.rows import PathRow
from swarm_agent.dataplane.probes.targets import targets
from swarm_agent.model.report.encryption_stages import EncryptionStage
from swarm_agent.network.plan.plan import plan

from .test_targets import FACTS, MESH, ROWS, cluster

OTHER = ["192.168.7.2"]


def unanswered(proof, stage, answered=(), broken=(), rows=ROWS):
    tables = replace(cluster(), encryption=EncryptionStage(stage))
    proof.round(answered, broken, targets(tables, plan(tables, FACTS), rows), rows)
    return proof.unanswered


def test_an_answer_through_wireguard_does_not_count():
    proof = ClearProof()
    assert unanswered(proof, "sending", [MESH]) == OTHER
    assert unanswered(proof, "prepared", [MESH]) == OTHER
    assert unanswered(proof, "prepared") == OTHER
    assert unanswered(proof, "prepared", [MESH]) == unanswered(proof, "prepared") == []


def test_a_proof_ends_with_encryption_and_with_a_broken_path():
    for stage, broken in (("sending", []), ("off", [MESH])):
        proof = ClearProof()
        assert [unanswered(proof, "off", [MESH]) for _ in range(2)] == [OTHER, []]
        unanswered(proof, stage, broken=broken)
        assert unanswered(proof, "prepared") == OTHER


def test_a_host_without_a_mesh_need_not_answer():
    assert unanswered(ClearProof(), "prepared", rows={"other": PathRow("host2")}) == []

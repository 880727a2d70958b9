"""What two starts of a service show."""

import pytest

from swarm_agent.backups.scratch.verdicts import FileChanges, Reach, StartResult, judge, without_control
from swarm_agent.model.backup.proof_messages import ServiceCopy
from swarm_agent.model.backup.proofs import ProofVerdict
from swarm_agent.model.objects import Node, Task

PASSED, UNCHECKED = StartResult(Reach.PASSED), StartResult(Reach.RUNS)
UNHEALTHY, ENDED = StartResult(Reach.RUNS, fault="unhealthy"), StartResult(Reach.ENDED, fault="ended")
FILES, ONE = frozenset(map(str, range(50))), frozenset("0")
USED = FileChanges("db", False, True, FILES, ONE, ONE)
IGNORED = FileChanges("db", False, False)
ANEW = FileChanges("db", False, True, FILES, FILES, FILES)
COMMAND = {"command": "query"}


@pytest.mark.parametrize(
    ("real", "control", "changes", "copy", "verdict"),
    [
        (PASSED, PASSED, USED, {}, "healthy"),
        (PASSED, ENDED, IGNORED, {}, "healthy"),
        (PASSED, PASSED, IGNORED, {}, "started"),
        (PASSED, PASSED, IGNORED, COMMAND, "started"),
        (PASSED, UNHEALTHY, IGNORED, COMMAND, "checked"),
        (UNCHECKED, UNCHECKED, USED, {}, "started"),
        # A quiet new beginning.
        (PASSED, PASSED, ANEW, {}, "failed"),
        (PASSED, UNHEALTHY, ANEW, COMMAND, "failed"),
        (PASSED, PASSED, FileChanges("db", True, True, ONE, ONE, ONE), {}, "failed"),
        (PASSED, PASSED, FileChanges("db", False, True, ONE, ONE, ONE), {}, "started"),
        (PASSED, PASSED, FileChanges("db", False, True, FILES, FILES), {}, "started"),
        (PASSED, ENDED, FileChanges("db", True, False), {}, "started"),
        # A fault counts if the backup is its cause.
        (ENDED, PASSED, USED, {}, "failed"),
        (ENDED, UNHEALTHY, USED, {}, "failed"),
        (UNHEALTHY, PASSED, USED, {}, "failed"),
        (UNHEALTHY, PASSED, USED, {"task": Task(service_labels={"swarm.volumes.replicated": "true"})}, "started"),
        (UNHEALTHY, UNHEALTHY, USED, {}, "started"),
        (UNHEALTHY, UNHEALTHY, USED, {"earlier": ProofVerdict.STARTED}, "started"),
        (UNHEALTHY, UNHEALTHY, USED, {"earlier": ProofVerdict.HEALTHY}, "failed"),
        (UNHEALTHY, UNHEALTHY, USED, COMMAND, "failed"),
        (ENDED, ENDED, USED, {}, "restored"),
        (ENDED, ENDED, USED, {"earlier": ProofVerdict.RESTORED}, "restored"),
        (ENDED, ENDED, USED, {"earlier": ProofVerdict.STARTED}, "failed"),
    ],
)
def test_a_verdict_says_only_what_the_starts_have_shown(real, control, changes, copy, verdict):
    copy = ServiceCopy(**{"task": Task(), "node": Node(), **copy})
    result = without_control(copy, real) or judge(copy, real, control, [changes])
    assert result.verdict == verdict
    assert bool(result.reason) == (verdict not in ("healthy", "checked"))

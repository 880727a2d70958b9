"""The order of a release's questions about its site. tests/sim/test_site_checks.py has the verdicts."""

import random

import pytest

from swarm_agent.manager import history
from swarm_agent.manager.feeds import HostReports
from swarm_agent.manager.routes.site_checks import SiteChecks
from swarm_agent.model.errors import Conflict
from swarm_agent.model.objects import CheckState
from swarm_agent.model.stack.deployments import Beginning, Ending
from swarm_agent.model.stack.site_checks import SitePhase, SiteQuestion, SiteResult


async def test_a_stack_without_routes_passes_each_phase_in_its_turn(swarm):
    await swarm.node.stop_releases()
    entry = await swarm.store.update(lambda tx: history.begin(tx, Beginning(stack="shop"), random.Random(1)))
    checks = SiteChecks(swarm.store, HostReports())
    with pytest.raises(Conflict, match="no baseline"):
        await checks.ask(entry.id, SiteQuestion(SitePhase.AFTER))
    for phase in (SitePhase.BEFORE, SitePhase.AFTER):
        assert await checks.ask(entry.id, SiteQuestion(phase)) == SiteResult(state=CheckState.PASSED)
    await swarm.store.update(lambda tx: history.finish(tx, entry.id, Ending()))
    with pytest.raises(Conflict, match="has ended"):
        await checks.ask(entry.id, SiteQuestion(SitePhase.AFTER))

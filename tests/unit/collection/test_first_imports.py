"""A deployment needs consent to cut a database's first import short, unless that import fails again and again."""

import pytest

from swarm_client.deploy.changes import DeclareService, Plan
from swarm_client.deploy.plan.first_imports import check_first_imports
from swarm_client.deploy.state import State
from swarm_client.rules.reasons import FOR_SETUP


def make_spec(setting):
    return {"Name": "shop_db", "TaskTemplate": {"ContainerSpec": {"Image": "postgres", "Env": [setting]}}}


@pytest.mark.parametrize(("crashes", "needs_consent"), [(0, True), (1, True), (2, False)])
def test_a_crash_loop_does_not_block_its_fix(crashes, needs_consent):
    service = {"ID": "db", "Spec": make_spec("LOCALE=wrong")}
    task = {"ServiceID": "db", "Spec": service["Spec"]["TaskTemplate"]}
    failed = task | {"DesiredState": "shutdown", "Status": {"State": "failed"}}
    importing = task | {"DesiredState": "running", "Status": {"State": "starting", "Wait": FOR_SETUP}}
    state = State("shop", all_services=[service], tasks=[*[failed] * crashes, importing])
    plan = Plan(changes=[DeclareService("db", "shop_db", make_spec("LOCALE=C"), service, {}, {})])
    assert bool(list(check_first_imports(state, plan))) is needs_consent

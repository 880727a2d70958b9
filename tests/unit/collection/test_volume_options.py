"""An engine ignores the options of a volume that it has, so tasks must not write to its former place unasked."""

import pytest

from tests.support.findings import refusals_of

from .test_deploy_plan import having, planned
from .test_stack_volumes import using

SHARE = {"type": "nfs", "o": "addr=192.0.2.1", "device": ":/x"}


def plan_with(options):
    return planned({"a": using("nfs")}, having("s_nfs", "host2", Options=options))


def test_a_volume_with_the_declared_options_needs_no_consent():
    plan = plan_with(SHARE)
    assert not refusals_of(plan) and not plan.warnings


@pytest.mark.parametrize("options", [None, SHARE | {"device": ":/y"}], ids=["a local disk", "another share"])
def test_options_that_cannot_reach_an_existing_volume_need_consent(options):
    [refusal] = refusals_of(plan_with(options), take_over=True)
    assert "host2" in refusal and "--allow volume:s_nfs:options" in refusal
    assert not refusals_of(plan_with(options), allow=["volume:s_nfs:options"])

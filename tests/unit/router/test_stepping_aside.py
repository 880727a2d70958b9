"""When a router steps aside for another one."""

from hypothesis import given
from hypothesis import strategies as st

from swarm_agent.dataplane.probes.rows import RouterHealth
from swarm_agent.router.stepping_aside import PATIENCE, Comparison, RouterDecision

ADDRESS = "192.0.2.10"


def settled(own, *others):
    comparison = Comparison()
    comparison.decide(own, others, 0)
    return comparison.decide(own, others, PATIENCE)


def test_it_gives_way_to_a_router_that_reaches_more_and_that_one_claims_the_address():
    worse, better = RouterHealth(1, ADDRESS), RouterHealth(0, ADDRESS)
    assert settled(worse, better) == RouterDecision(aside=True, yields_address=True)
    assert settled(better, worse) == RouterDecision(claims_address=True)


def test_it_keeps_an_address_that_no_better_router_can_hold():
    assert settled(RouterHealth(1, ADDRESS), RouterHealth(0), RouterHealth(1, ADDRESS)) == RouterDecision(aside=True)


def test_a_service_that_no_router_reaches_changes_nothing():
    assert settled(RouterHealth(1, ADDRESS), RouterHealth(1, ADDRESS)) == RouterDecision()
    assert settled(RouterHealth(3, ADDRESS)) == RouterDecision()


def test_it_waits_for_the_others_to_notice_and_returns_at_once():
    comparison, own = Comparison(), RouterHealth(1)
    steps = [(0, 0), (PATIENCE - 1, 1), (PATIENCE, 0), (2 * PATIENCE, 0), (2 * PATIENCE + 1, 1)]
    aside = [comparison.decide(own, [RouterHealth(lost)], now).aside for now, lost in steps]
    assert aside == [False, False, False, True, False]


@given(st.lists(st.builds(RouterHealth, st.integers(0, 3), st.sampled_from(["", "a", "b"])), min_size=1))
def test_one_router_always_stays_and_each_address_keeps_a_holder(routers):
    decisions = [(own, settled(own, *routers[:place], *routers[place + 1 :])) for place, own in enumerate(routers)]
    assert not all(decision.aside for _, decision in decisions)
    assert {own.floating for own, decision in decisions if not decision.yields_address} == {
        own.floating for own in routers
    }

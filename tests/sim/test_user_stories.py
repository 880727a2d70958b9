"""Sequences that once broke an invariant of users/rules.py, as the search has shrunk them."""

import pytest

from tests.sim.users.project import Flaw, Project
from tests.sim.users.search import check
from tests.sim.users.steps import DeclareService, Deploy, Repeat, RollBackService

BEHIND_PROXY = Project(proxy=True, healthcheck=True, visitors=True)
not_fixed = pytest.mark.xfail(strict=True, raises=AssertionError, reason="found, and not fixed yet")


@not_fixed
def test_a_retry_of_a_bad_service_keeps_the_way_back():
    check(Project(), DeclareService(), DeclareService(is_bad=True, hurries=True), Repeat(), RollBackService())


@not_fixed
def test_the_outage_of_one_release_does_not_excuse_the_next():
    check(Project(proxy=True, visitors=True), Deploy(), Deploy(flaw=Flaw.PORT), Deploy(flaw=Flaw.PAGE))


@not_fixed
def test_a_release_goes_forward_again_if_going_back_is_worse():
    check(Project(proxy=True, worker=True, migration=True), Deploy(), Deploy(flaw=Flaw.DROP_AND_WORKER))


@not_fixed
def test_a_stuck_migration_is_named():
    check(Project(migration=True), Deploy(), Deploy(flaw=Flaw.LOCK))


@not_fixed
def test_a_healthy_backend_on_another_port_goes_back_in_seconds():
    check(BEHIND_PROXY, Deploy(), Deploy(flaw=Flaw.PORT))

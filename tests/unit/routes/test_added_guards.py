"""Managers apply a new guard at once, and a failed release keeps it. Both mean the same by a new guard."""

from types import SimpleNamespace

import pytest

from swarm_agent.manager.orchestrator.former_routes import _applies_at_once
from swarm_agent.model.routing import route_rules
from swarm_agent.model.routing.routes import read_routing
from swarm_client.deploy.plan.staying import find_newly_guarded
from swarm_client.rules import route_labels

OFFICE, AUTH = {"allow": "10.0.0.0/8"}, {"forward_auth": "http://login:9091/verify"}


def make_labels(options):
    site = {"host": "shop.test", "routes.admin.path": "/admin"}
    labels = {f"swarm.http.{name}": text for name, text in (site | options).items()}
    assert read_routing(labels)
    return labels


def stays(before, after):
    old, new = ({"Spec": {"Name": "shop_web", "Labels": labels}} for labels in (before, after))
    return bool(find_newly_guarded(SimpleNamespace(services={"shop_web": new}), {"shop_web": old}))


@pytest.mark.parametrize(
    ("before", "after", "is_added"),
    [
        ({}, OFFICE, True),
        (OFFICE, OFFICE | {"routes.admin.basic_auth": "users"}, True),
        ({}, OFFICE | {"routes.admin.allow": "none"}, True),
        ({}, AUTH | {"forward_auth_headers": "Remote-User"}, True),
        (OFFICE | {"routes.admin.allow": "none"}, OFFICE, True),
        (OFFICE, {}, False),
        (OFFICE, {"allow": "10.0.0.0/7"}, False),
        (OFFICE, OFFICE | {"routes.admin.allow": "none"}, False),
        (OFFICE, OFFICE | {"routes.admin.allow": "0.0.0.0/0"}, False),
        (AUTH, AUTH | {"forward_auth_headers": "Remote-User"}, False),
        ({}, OFFICE | {"port": "81"}, False),
        ({}, {"routes.api.path": "/api", "routes.api.allow": "10.0.0.0/8"}, False),
    ],
)
def test_managers_and_clients_agree(before, after, is_added):
    before, after = make_labels(before), make_labels(after)
    assert (_applies_at_once(before, after), stays(before, after)) == (is_added, is_added)


@pytest.mark.parametrize("more", [{}, OFFICE])
def test_a_new_certificate_applies_at_once_but_does_not_stay(more):
    before, after = make_labels({}), make_labels({"certificate": "shop_tls"} | more)
    assert _applies_at_once(before, after) and not stays(before, after)


def test_the_rule_knows_the_agents_guards():
    assert [name.removeprefix("swarm.http.") for name in route_labels.GUARDS] == list(route_rules.GUARDS)
    assert route_labels.NONE == route_rules.NONE

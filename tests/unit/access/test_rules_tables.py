"""Nothing escapes the rules: each stored kind, each field of a spec and each label is classified."""

import re
import shlex
import typing

import msgspec
import pytest

from swarm_agent.access import fields, labels
from swarm_agent.access.advice import describe_exposure
from swarm_agent.access.ownership import OF_STACKS, Owners
from swarm_agent.access.privileges import KINDS as ALLOWS
from swarm_agent.access.privileges import Privilege, is_root, parse_allow
from swarm_agent.access.reads import SHOWN
from swarm_agent.access.writes import WRITABLE
from swarm_agent.model import specs
from swarm_agent.model.errors import InvalidArgument
from swarm_agent.model.kinds import KINDS
from swarm_agent.model.objects import Service
from swarm_client.rules.label_rules import Place
from swarm_client.rules.label_table import TABLE
from tests.unit.access.world import World, spec

NO_KEY_WRITES = (Place.CONTAINER, Place.IMAGE, Place.NODE, Place.CLUSTER, Place.HOST)


def structs_in(kind):
    if isinstance(kind, type) and issubclass(kind, msgspec.Struct):
        return {kind}.union(*(structs_in(field.type) for field in msgspec.structs.fields(kind)))
    return set().union(*map(structs_in, typing.get_args(kind)))


def test_each_stored_kind_is_classified():
    assert SHOWN.keys() == KINDS.keys(), "say in access/reads.py what a key sees of a new kind"
    assert set(WRITABLE) <= OF_STACKS.keys() <= KINDS.keys()


def test_each_field_of_a_spec_is_classified():
    structs = set().union(*map(structs_in, (specs.ServiceSpec, specs.NetworkSpec, specs.SecretSpec, specs.ConfigSpec)))
    present = {(struct.__name__, name) for struct in structs for name in struct.__struct_fields__}
    assert present == {(struct.__name__, name) for struct, rules in fields.FIELDS.items() for name in rules}


def test_each_label_is_classified():
    present = {(row.place, row.name) for row in TABLE.rows if row.place not in NO_KEY_WRITES}
    classified = {(place, name) for place, rules in labels.RULES.items() for name in rules}
    assert present == classified - {(Place.SERVICE, labels.IMAGE)}


def test_no_key_sets_a_field_that_is_not_classified(monkeypatch):
    monkeypatch.delitem(fields.FIELDS[specs.ContainerSpec], "user")
    [found] = fields.privileges(Owners(World().tx), Service(spec=spec(User="root")))
    assert found.refusal == "the spec sets User. No access key may do this"


@pytest.mark.parametrize("kind", ALLOWS)
def test_the_example_of_each_kind_is_a_valid_grant(kind):
    assert parse_allow(f"{kind}={ALLOWS[kind]}") == f"{kind}={ALLOWS[kind]}"


@pytest.mark.parametrize(
    ("given", "stored"),
    [
        ("bind=/srv//a/", "bind=/srv/a"),
        ("capability=cap_net_admin", "capability=NET_ADMIN"),
        ("port=25", "port=25/tcp"),
    ],
)
def test_a_grant_is_stored_as_refusals_name_it(given, stored):
    assert parse_allow(given) == stored


@pytest.mark.parametrize(
    "text", ["", "bind", "bind=", "bind=srv", "bind=/a:ro", "mount=/a", "port=a", "host=a\nb", "=a"]
)
def test_a_grant_that_would_allow_nothing_is_refused(text):
    with pytest.raises(InvalidArgument, match=f"{re.escape(repr(text))}.*="):
        parse_allow(text)


def test_some_grants_amount_to_root():
    root = ["bind=/srv", "bind-ro=/var/run/docker.sock", "bind-ro=/", "network=host", "capability=SYS_ADMIN"]
    root += ["volume-driver=local?device=/&o=bind&type=none", "volume-driver=local?device=/&o=bind&type=nfs"]
    others = ["bind-ro=/etc/localtime", "bind-ro=/srv/a", "port=25/tcp", f"volume-driver={ALLOWS['volume-driver']}"]
    assert list(filter(is_root, root + others)) == root


@pytest.mark.parametrize(("kind", "value"), [*ALLOWS.items(), ("bind", "/it's a {path}, too")])
def test_each_kind_has_its_advice(kind, value):
    assert shlex.quote(f"{kind}={value}") in Privilege(kind, value, "a cause").refusal
    assert "the key can" in describe_exposure(f"{kind}={value}")

"""The host verbs read addresses, and edit only the lines of one host in an inventory."""

from __future__ import annotations

from pathlib import Path

import pytest
import yaml

from swarm_cli.hosts.inventory import new, with_host, with_successor, without_host, without_routers
from swarm_cli.hosts.server import Server, inventory_name, parse

SAMPLE = (Path(__file__).parents[3] / "inventories" / "three-nodes.yml").read_text()
ADDRESS = {"ansible_host": "192.0.2.9"}
EDITED = """\
all:
    vars:
        mode: 0644   # stays octal
        hosts: {one: a variable}
        password: !vault |
            $ANSIBLE_VAULT;1.1;AES256
workers:
    hosts:
        one:
            ansible_host: 192.0.2.1

            note: |
                two:
        # the big one
        two: {ansible_host: 192.0.2.2}
    vars: {a: yes}
databases:
    hosts:
        "one":
"""


@pytest.mark.parametrize("text", ["a", "me@a.example", "me@corp@a:2222", "[2001:db8::1]:22", "me@My_Alias"])
def test_an_address_is_kept_as_typed(text: str) -> None:
    assert str(parse(text)) == str(parse(f"ssh://{text}")) == text


@pytest.mark.parametrize("text", ["", "-oX=y", "-l@a", "a:0", "a:70000", "a:b", "a b", "{{ a }}", "a,b", "me:pw@a"])
def test_a_bad_address_is_named(text: str) -> None:
    with pytest.raises(ValueError, match=r"is not \[USER@\]HOST|IPv6 address"):
        parse(text)


def test_servers_behind_one_address_differ_by_port() -> None:
    known = Server("one", "gate", "me", "2201")
    typed = ("one", "gate:2201", "me@gate:2201", "gate", "gate:2202", "you@gate:2201")
    assert [parse(text).means(known) for text in typed] == [True] * 3 + [False] * 3


def test_a_hostname_means_nothing_special_to_ansible() -> None:
    assert list(map(inventory_name, ("web-1.a", "localhost", "{{a}}"))) == ["web-1.a", "host-localhost", "host---a--"]


@pytest.mark.parametrize("text", [SAMPLE, EDITED, new("default", router=True)], ids=["sample", "edited", "new"])
def test_adding_and_removing_a_host_leaves_every_byte(text: str) -> None:
    added = with_host(text, "workers", "new", ADDRESS)
    groups = yaml.load(added, yaml.BaseLoader)
    assert groups["all"].get("children", groups)["workers"]["hosts"]["new"] == ADDRESS
    assert without_host(added, "new") == text


def test_a_removed_host_leaves_all_groups_and_takes_nothing_else() -> None:
    entry = EDITED[EDITED.index("        one:") : EDITED.index("        # the big one")]
    assert without_host(EDITED, "one") == EDITED.replace(entry, "").replace('        "one":\n', "")


@pytest.mark.parametrize("text", ["all:", "workers:", "workers:\n  hosts: {}  # none", "workers:\n vars:\n  a: 1"])
def test_a_group_may_be_empty_or_missing(text: str) -> None:
    assert yaml.safe_load(with_host(text, "workers", "no", ADDRESS))["workers"]["hosts"] == {"no": ADDRESS}


@pytest.mark.parametrize("text", ["[workers]\none", '{"workers": {}}', "workers:\n  hosts: {one: , two: }"])
def test_other_styles_are_refused(text: str) -> None:
    with pytest.raises(ValueError, match="YAML"):
        with_host(text, "workers", "new", ADDRESS)
    with pytest.raises(ValueError, match="YAML"):
        without_host(text, "one")


def test_a_host_stays_if_another_needs_its_anchor() -> None:
    with pytest.raises(ValueError, match="undefined alias"):
        without_host("workers:\n  hosts:\n    one: &same {a: 1}\n    two: *same\n", "one")


REPLACED = """\
managers:
  hosts:
    one: {ansible_host: 192.0.2.1, swarm_cluster_node_labels: {disk: ssd}}
    two:
      ansible_host: 192.0.2.2
      swarm_cluster_address: 10.0.0.2
      swarm_router: false  # it has no public address
      swarm_preflight_accept:
      - swap
      token: !vault |
        6162
    three:
fast:
  hosts:
    two:
"""


def test_a_successor_gets_the_groups_and_settings_but_not_the_addresses() -> None:
    text = without_host(with_successor(REPLACED, "two", "four", {"ansible_host": "new"}), "two")
    expected = REPLACED.replace("two:", "four:").replace("192.0.2.2\n      swarm_cluster_address: 10.0.0.2", "new")
    assert text == expected


@pytest.mark.parametrize(
    ("name", "kept"), [("one", "      swarm_cluster_node_labels: {disk: ssd}\n    two:"), ("three", "fast:")]
)
def test_a_successor_of_the_same_name_takes_the_entry(name: str, kept: str) -> None:
    text = with_successor(REPLACED, name, name, {"ansible_host": "new"})
    assert f"    {name}:\n      ansible_host: new\n{kept}" in text and text.count(f"{name}:") == 1


def test_a_retry_without_routers_gets_the_inventory_of_a_first_run_without_them() -> None:
    assert without_routers(new("shop", True)) == new("shop", False)

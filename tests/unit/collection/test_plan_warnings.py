"""A plan has the warnings that the cluster would give after the change."""

import re

import pytest

from swarm_client.deploy.phases import confirming
from tests.unit.collection.test_deploy import command, project, stack

__all__ = ["command", "project", "stack"]

GUARDED = """
services:
  app:
    image: app:1
    deploy: {replicas: 0}  # so the command need not wait for a task
    ports: ["0.0.0.0:8080:80"]
    labels:
      swarm.http.host: a.test
      swarm.http.forward_auth: http://login/verify
      swarm.http.routes.other.host: b.test
      swarm.http.routes.other.forward_auth: none
"""
LOGIN = "  login: {image: login:1, labels: {swarm.http.host: login.test}}\n"
NO_LOGIN = "service shop_app: the route rejects all requests: label swarm.http.forward_auth: there is no service login"
WARNINGS = ("service shop_app also publishes its port 80", "service shop_app also serves a.test/ as b.test/", NO_LOGIN)


@pytest.fixture
def write(upgraded, project):
    return (project / "compose.yaml").write_text


@pytest.mark.parametrize("arguments", [["--dry-run"], ["--timeout=3"]])
async def test_the_command_shows_each_warning_once(write, command, arguments, monkeypatch):
    monkeypatch.setattr(confirming, "await_spares", lambda *_: [])  # no leader copies images here
    write(GUARDED)
    code, output = await command(*arguments)
    assert (code, [output.count(text) for text in WARNINGS]) == (0, [1, 1, 1]), output


async def test_check_mode_has_the_warnings_of_the_real_run(write, stack):
    write(GUARDED)
    for check in (True, False):
        told = " ".join(str((await stack(check=check))["warnings"]).split())
        assert [told.count(text) for text in WARNINGS] == [1, 1, 1], told


async def test_a_login_service_counts_from_the_plan_that_creates_it_to_the_one_that_removes_it(write, stack, command):
    write(GUARDED + LOGIN)
    assert "rejects all requests" not in (await command("--dry-run"))[1]
    assert "rejects all requests" not in str(await stack())
    write(GUARDED)
    assert "rejects all requests" not in (await command("--dry-run"))[1]
    assert NO_LOGIN in (await command("--dry-run", "--prune"))[1]


async def test_a_client_that_does_not_ask_for_warnings_gets_only_refusals(upgraded):
    labels = {"swarm.volumes": "managed"}
    spec = {"Name": "app", "Labels": labels, "TaskTemplate": {"ContainerSpec": {"Image": "app:1"}}}
    body = {"Changes": [{"Service": spec}, {"RemoveService": "absent"}]}
    _, [refusal] = await upgraded.call("POST", "/swarm-agent/v1/validate", body)
    _, [same, warning] = await upgraded.call("POST", "/swarm-agent/v1/validate?warnings=1", body)
    _, created = await upgraded.call("POST", "/services/create", spec)
    assert refusal == same and refusal.keys() == {"Change", "Part", "Message", "Kind"}
    assert (warning["Change"], warning["Warning"], [warning["Message"]]) == (0, True, created["Warnings"])


@pytest.mark.parametrize("more", ["", "  other: {image: other:1}\n"])
async def test_a_plan_has_the_warnings_of_a_service_that_does_not_change(write, stack, command, more):
    write(GUARDED)
    await stack()
    write(GUARDED + more)
    _code, output = await command("--dry-run")
    for told in (output, " ".join(str((await stack(check=True))["warnings"]).split())):
        assert [told.count(text.removeprefix("service shop_app: ")) for text in WARNINGS] == [1, 1, 1], told


async def test_a_plan_that_brings_the_login_service_does_not_miss_it(write, stack, command):
    write(GUARDED)
    await stack()
    write(GUARDED + LOGIN)
    assert "rejects all requests" not in (await command("--dry-run"))[1]


async def test_a_plan_that_stops_a_login_service_names_its_sites(write, stack, command):
    running = GUARDED.replace("replicas: 0", "replicas: 1") + LOGIN
    write(running)
    await stack()
    write(running.replace("login:1,", "login:1, scale: 0,"))
    assert re.search(r"shop_app: .*rejects all requests.*shop_login .*0 replicas", (await command("--dry-run"))[1])


def with_network(settings):
    return "services: {app: {image: app:1}}\nnetworks: {default: " + settings + "}\n"


@pytest.mark.parametrize(
    ("option", "value", "is_ignored"),
    [
        *(("com.docker.network.driver.mtu", value, True) for value in ("137O", "", "575", "-1400")),
        ("mtu", "1370", True),
        ("com.docker.network.mtu", "1370", True),
        ("com.docker.network.driver.mtu", "576", False),
    ],
)
async def test_a_plan_names_an_mtu_that_has_no_effect(write, command, option, value, is_ignored):
    write(with_network(f"{{driver_opts: {{{option}: '{value}'}}}}"))
    code, output = await command("--dry-run")
    assert (code, f"{option}={value} is ignored" in output) == (0, is_ignored), output


@pytest.mark.parametrize(("subnet", "count"), [("10.58.1.0/24", 1), ("10.58.0.0/16", 1), ("10.58.2.0/24", 0)])
async def test_a_plan_names_the_network_that_a_subnet_overlaps(upgraded, write, command, subnet, count):
    other = {"Name": "back", "Driver": "overlay", "IPAM": {"Config": [{"Subnet": "10.58.1.0/24"}]}}
    assert (await upgraded.call("POST", "/networks/create", other))[1]["Warning"] == ""
    write(with_network(f"{{ipam: {{config: [{{subnet: {subnet}}}]}}}}"))
    code, output = await command("--dry-run")
    assert (code, output.count("10.58.1.0/24 of network back")) == (0, count), output


@pytest.mark.parametrize("address", ["10.58.1.0", "fd00::1"])
async def test_a_subnet_without_a_prefix_length_is_refused(write, command, address):
    write(with_network(f"{{ipam: {{config: [{{subnet: '{address}'}}]}}}}"))
    code, output = await command("--dry-run")
    assert code == 1 and f"invalid subnet {address}" in output, output

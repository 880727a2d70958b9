"""A plan lists the ports that become public, and warns about those of databases."""

import pytest

from swarm_client.deploy.rollback import plan_rollback
from swarm_client.deploy.state import State
from swarm_client.deploy.traffic.public_ports import check_reopened_databases
from tests.unit.collection.test_deploy import command, project, stack

__all__ = ["command", "project", "stack"]

LIMITED = "ports: ['81:80']\n    labels: {{swarm.publish.addresses: {}}}"


def write(project, keys):
    (project / "compose.yaml").write_text(f"services:\n  db:\n    image: db:1\n    restart: always\n    {keys}\n")


def opened(output):
    return [line.partition(": ")[2] for line in output.splitlines() if line.startswith("  Becomes public: ")]


@pytest.mark.parametrize(
    ("keys", "lines"),
    [
        ("ports: ['8080:80']", ["port 8080/tcp of db, on every host."]),
        ("ports: ['0.0.0.0:8080:80']", ["port 8080/tcp of db, on every host."]),
        ("ports: ['80']", ["a free port for 80/tcp of db, on every host."]),
        (
            "ports: ['81-83:81-83/udp', '85:85/udp']",
            [f"{it}/udp of db, on every host." for it in ("ports 81-83", "port 85")],
        ),
        ("ports: [{target: 80, published: 81, mode: host}]", ["port 81/tcp of db, on each host with a task."]),
        ("ports: ['127.0.0.1:81:80', '10.1.0.4:82:80']", []),
        ("ports: ['127.0.0.1:81:80', '82:80']", ["port 82/tcp of db, on every host."]),
        ("ports: ['11.0.0.1:81:80']", ["port 81/tcp of db, on 11.0.0.1."]),
        (LIMITED.format("0.0.0.0/1"), ["port 81/tcp of db, on 0.0.0.0/1."]),
        (LIMITED.format("10.0.0.0/7"), ["port 81/tcp of db, on 10.0.0.0/7."]),
        (LIMITED.format("10.1.0.0/16"), []),
        ("expose: [5432]", []),
        ("network_mode: host", ["each port of db that its host's firewall lets in (network_mode: host)."]),
    ],
)
async def test_a_plan_lists_a_port_once(upgraded, project, stack, command, keys, lines):
    write(project, keys)
    assert opened((await command("--dry-run"))[1]) == lines
    await stack()
    write(project, f"{keys}\n    hostname: other")
    code, output = await command("--dry-run")
    assert (code, opened(output)) == (0, []) and "~ service shop_db" in output


async def test_a_port_that_loses_its_address_becomes_public(upgraded, project, stack, command):
    write(project, "ports: ['127.0.0.1:81:80']")
    await stack()
    write(project, "ports: ['81:80']")
    assert opened((await command("--dry-run"))[1]) == ["port 81/tcp of db, on every host."]


@pytest.mark.parametrize("mode", ["stack", "compose"])
@pytest.mark.parametrize("port", ["5432:5432", "15432:5432", "5432"])
async def test_a_plan_that_changes_a_database_warns_about_its_port(upgraded, project, stack, mode, port):
    write(project, f"ports: ['{port}']")
    for check in (True, False):
        [warning] = [it for it in map(str, (await stack(mode, check=check))["warnings"]) if "PostgreSQL" in it]
        assert "compose.yaml:5" in warning and "`swarm forward db 5432`" in warning
    assert "PostgreSQL" not in str((await stack(mode)).get("warnings"))


@pytest.mark.parametrize("port", ["127.0.0.1:5432:5432", "0.0.0.0:5432:5432", "5432:5432/udp", "8080:80"])
async def test_the_advice_ends_the_warning(upgraded, project, stack, command, port):
    write(project, "ports: ['5432:5432']")
    await stack()
    write(project, f"ports: ['{port}']")
    code, output = await command("--dry-run")
    assert code == 0 and "open to everyone" not in output


async def test_the_advice_for_a_port_in_host_mode_keeps_that_mode(upgraded, project, command):
    write(project, "ports: [{target: 5432, published: 5432, mode: host}]")
    assert "add host_ip: 0.0.0.0" in (await command("--dry-run"))[1]
    write(project, "ports: [{target: 5432, published: 5432, mode: host, host_ip: 0.0.0.0}]")
    code, output = await command("--dry-run")
    assert code == 0 and "open to everyone" not in output and "on each host with a task" in output


def test_a_rollback_says_what_it_opens_again():
    def service(*ports):
        spec = {
            "Name": "shop_db",
            "Labels": {"com.docker.stack.namespace": "shop"},
            "Mode": {"Replicated": {"Replicas": 1}},
            "TaskTemplate": {"ContainerSpec": {"Image": "db:1"}},
            "EndpointSpec": {"Ports": [{"Protocol": "tcp", "PublishedPort": it, "TargetPort": it} for it in ports]},
        }
        return {"ID": "s", "Spec": spec, "Volumes": [], "Blobs": [], "Networks": {}}

    plan = plan_rollback(State("shop", all_services=[service()]), {"shop_db": service(6379)})
    assert "Becomes public: port 6379/tcp of db, on every host." in plan.notes
    assert ["Redis" in it.fact for it in check_reopened_databases(plan)] == [True]

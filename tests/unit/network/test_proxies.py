"""From the label swarm.publish.ipv6 to the ports that a host opens over IPv6."""

import subprocess
import sys
import types
from dataclasses import replace

import msgspec
import pytest

from swarm_agent.dataplane.data_plane import published_here
from swarm_agent.manager.orchestrator.tasks import is_dirty, new_task
from swarm_agent.model.network.rows import INGRESS_WITH_IPV6, PortRow, encode_row, row_of_task
from swarm_agent.model.objects import Endpoint, Node, Service, Task
from swarm_agent.model.service.extensions import PUBLISH_IPV6, check
from swarm_agent.model.specs import EndpointSpec, PortConfig, ServiceSpec
from swarm_agent.network.kernel import docker_proxy
from swarm_agent.network.plan.proxies import ProxiedPort, plan_proxies
from swarm_agent.network.plan.tables import HeldPort, Ipv6Limitations, NetworkTables
from swarm_agent.pki import row_signatures
from tests.releases.starts import LAST
from tests.support.checked_out import skip_without_history

from .test_plan import FACTS, INGRESS, row

DECLARED = [
    PortConfig(protocol=protocol, published_port=number, target_port=80)
    for number, protocol in ((81, "tcp"), (0, "tcp"), (81, "udp"), (81, "sctp"))
]


def make_task(labels):
    ports = [msgspec.structs.replace(port, published_port=port.published_port or 30000) for port in DECLARED]
    return Task(id="t", service_labels=labels, endpoint=Endpoint(spec=EndpointSpec(ports=DECLARED), ports=ports))


def make_row(*numbers, service="web", **changes):
    ports = (PortRow("tcp", 80, number, INGRESS_WITH_IPV6) for number in numbers)
    return msgspec.structs.replace(row(5, *ports), service_name=service, **changes)


def choose(*rows, facts=FACTS, router=False):
    tables = NetworkTables(networks=[INGRESS], endpoints=[("other", one) for one in rows], router=router)
    ports, problems = plan_proxies(tables, facts)
    return sorted(port.number for port in ports), problems


@pytest.mark.parametrize(
    ("labels", "opened"),
    [
        ({}, []),
        ({PUBLISH_IPV6: "false"}, []),
        ({PUBLISH_IPV6: "true"}, ["81/tcp", "30000/tcp", "81/udp"]),
        ({PUBLISH_IPV6: "81:80"}, ["81/tcp"]),
        ({PUBLISH_IPV6: ":80, 81:80/udp"}, ["30000/tcp", "81/udp"]),
        ({PUBLISH_IPV6: "true", "swarm.publish.addresses": "10.0.0.5"}, []),
        ({PUBLISH_IPV6: "true", "swarm.publish.ports": "127.0.0.1::80"}, ["81/tcp", "81/udp"]),
    ],
)
def test_the_label_marks_ports_in_the_row(labels, opened):
    ports = row_of_task(make_task(labels)).ports
    assert [f"{port.published}/{port.protocol}" for port in ports if port.mode == INGRESS_WITH_IPV6] == opened


@pytest.mark.parametrize("text", ["", "maybe", "8080", "81:80/sctp"])
def test_a_malformed_label_is_refused(text):
    with pytest.raises(ValueError, match=PUBLISH_IPV6):
        check({PUBLISH_IPV6: text}, job=False)


@pytest.mark.parametrize(("text", "replaces"), [("true", True), ("false", False)])
def test_a_change_of_the_label_replaces_the_tasks(text, replaces):
    task = new_task(Service(id="s", spec=ServiceSpec(name="web")), "t", 0)
    changed = Service(id="s", spec=ServiceSpec(name="web", labels={PUBLISH_IPV6: text}))
    assert is_dirty(changed, msgspec.structs.replace(task, spec_version=object()), None) == replaces


def load_released(path, monkeypatch):
    skip_without_history()
    source = subprocess.run(["git", "show", f"{LAST}:agent/{path}"], capture_output=True, check=True).stdout
    package = path.rpartition("/")[0].replace("/", ".")
    module = types.ModuleType(f"{package}.released")
    module.__package__ = package
    monkeypatch.setitem(sys.modules, module.__name__, module)
    exec(source, vars(module))
    return module


def test_a_row_without_ipv6_is_encoded_and_signed_as_in_the_last_release(monkeypatch):
    task, key = make_task({}), row_signatures.new_key()
    old = load_released("swarm_agent/model/network/rows.py", monkeypatch).row_of_task(task)
    signatures = load_released("swarm_agent/pki/row_signatures.py", monkeypatch)
    assert encode_row(row_of_task(task)) == encode_row(old)
    assert row_signatures.sign(key, "n", row_of_task(task)) == signatures.sign(key, "n", old)


def test_a_host_cannot_add_ipv6_to_a_signed_row():
    key = row_signatures.new_key()
    signature = row_signatures.sign(key, "n", row(5, PortRow("tcp", 80, 81, "ingress")))
    assert not row_signatures.is_signed(row_signatures.public_key(key), "n", make_row(81, signature=signature))
    assert choose(make_row(81, addresses=())) == ([], []), "such a row needs no signature"


def test_a_port_has_one_proxy_as_long_as_a_task_has_connections():
    assert choose(make_row(81), make_row(81, 82, active=False), row(6, PortRow("tcp", 80, 83, "ingress")))[0] == [
        81,
        82,
    ]


def test_a_port_of_other_nodes_has_no_proxy():
    port = PortRow("tcp", 80, 81, INGRESS_WITH_IPV6, nodes=("node.labels.edge==true",))
    assert choose(published_here(row(5, port), Node())) == ([], [])


def test_a_host_without_ipv6_has_no_proxy_and_no_problem():
    assert choose(make_row(81), facts=replace(FACTS, lacking=Ipv6Limitations("none"))) == ([], [])


def test_the_router_and_the_agent_keep_their_ports():
    facts = replace(FACTS, held=(HeldPort("tcp", 9100, "127.0.0.1"),))
    ports, [problem] = choose(make_row(80, 81, 443, 9100), facts=facts, router=True)
    assert ports == [81] and "9100/tcp" in problem


def test_a_large_range_does_not_displace_other_services():
    ports, [problem] = choose(make_row(*range(1000, 2000), service="calls"), make_row(8080))
    assert ports == [*range(1000, 1099), 8080] and "calls from 1099/tcp" in problem


def test_a_missing_program_is_a_problem_and_is_looked_for_again_only_after_a_pause(monkeypatch):
    searches = []
    monkeypatch.setattr(docker_proxy.shutil, "which", lambda name, **_: searches.append(name))
    proxies = docker_proxy.Proxies()
    for _ in range(3):
        [problem] = proxies.apply({ProxiedPort(81, "tcp")})
    assert "docker-proxy is not installed" in problem
    assert searches.count("docker-proxy") == 1 and not proxies.is_outdated()
    assert proxies.apply(set()) == []

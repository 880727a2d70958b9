"""Which tasks get their resolv.conf before they start. tests/engines has the engine that needs it."""

import pytest

from swarm_agent.dataplane.container_names import with_servers
from swarm_agent.model.objects import Network, NetworkAttachment, Task
from swarm_agent.model.specs import ContainerSpec, DNSConfig, Mount, NetworkSpec
from swarm_agent.system.resolvers import ENGINE_RESOLVER, nameservers
from swarm_agent.worker.files import PlannedFile
from swarm_agent.worker.resolver_file import TARGET, needs_resolver_file, plan_resolver_file

SERVERS = ["10.0.1.2", "10.0.1.3"]


@pytest.mark.parametrize(
    ("internal", "api", "needs"),
    [([True], 41, True), ([True, True], 44, True), ([True], 45, False), ([True, False], 41, False), ([], 41, False)],
)
def test_only_a_task_without_a_way_out_on_an_old_engine_needs_the_file(internal, api, needs):
    attachments = [NetworkAttachment(network=Network(spec=NetworkSpec(internal=it))) for it in internal]
    assert needs_resolver_file(Task(networks_attachments=attachments), (1, api)) == needs


def test_the_file_has_the_services_settings_and_the_agent_can_change_it_later():
    spec = ContainerSpec(dns_config=DNSConfig(search=["a.test", "b.test"], options=["ndots:2"]))
    [file] = plan_resolver_file(spec, [], SERVERS)
    text = file.data.decode()
    assert text.startswith("search a.test b.test\noptions ndots:2\n")
    assert nameservers(text) == [SERVERS[0], ENGINE_RESOLVER]
    assert nameservers(with_servers(text, [])) == [ENGINE_RESOLVER]


def test_a_services_own_file_wins():
    assert plan_resolver_file(ContainerSpec(mounts=[Mount(target="/etc//resolv.conf")]), [], SERVERS) == []
    assert plan_resolver_file(ContainerSpec(), [PlannedFile(TARGET, b"", 0, 0, 0o444)], SERVERS) == []

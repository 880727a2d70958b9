"""Which tasks get their resolv.conf before they start. tests/engines has the engine that needs it."""

import os

import pytest

from swarm_agent.dataplane.container_names import with_servers
from swarm_agent.model.objects import Network, NetworkAttachment, Task
from swarm_agent.model.specs import ContainerSpec, DNSConfig, Mount, NetworkSpec, TaskSpec
from swarm_agent.system.resolvers import ENGINE_RESOLVER, nameservers
from swarm_agent.worker.files import FileStore, PlannedFile
from swarm_agent.worker.resolver_file import TARGET, needs_resolver_file, plan_resolver_file

SERVERS = ["10.0.1.2", "10.0.1.3"]
OWN_IDS = (os.getuid(), os.getgid())


@pytest.mark.parametrize(
    ("internal", "api", "needs"),
    [([True], 41, True), ([True, True], 44, True), ([True], 45, False), ([True, False], 41, False), ([], 41, False)],
)
def test_only_a_task_without_a_way_out_on_an_old_engine_needs_the_file(internal, api, needs):
    attachments = [NetworkAttachment(network=Network(spec=NetworkSpec(internal=it))) for it in internal]
    assert needs_resolver_file(Task(networks_attachments=attachments), (1, api)) == needs


def test_the_file_has_the_services_settings_and_the_agent_can_change_it_later():
    spec = ContainerSpec(dns_config=DNSConfig(search=["a.test", "b.test"], options=["rotate"]))
    [file] = plan_resolver_file(spec, [], SERVERS)
    text = file.data.decode()
    assert text.startswith("search a.test b.test\noptions rotate ndots:0\n")
    assert nameservers(text) == [SERVERS[0], ENGINE_RESOLVER]
    assert nameservers(with_servers(text, [])) == [ENGINE_RESOLVER]


@pytest.mark.parametrize(
    ("search", "lines"), [([], ["search corp.test"]), (["."], []), (["a.test"], ["search a.test"])]
)
def test_the_hosts_settings_apply_where_the_service_has_none(search, lines):
    spec = ContainerSpec(dns_config=DNSConfig(search=search))
    [file] = plan_resolver_file(spec, [], SERVERS, ["corp.test"], ["edns0"])
    assert file.data.decode().splitlines()[:-3] == [*lines, "options edns0 ndots:0"]


@pytest.mark.parametrize("read_only", [False, True])
def test_the_file_is_writable_unless_the_container_is_read_only(tmp_path, read_only):
    store = FileStore(tmp_path / "resolvers", in_memory=False)
    [mount] = store.write("task", plan_resolver_file(ContainerSpec(read_only=read_only), [], SERVERS), OWN_IDS)
    assert mount.read_only == read_only
    assert not store.root.is_mount()


@pytest.mark.parametrize(("own", "of_host"), [(["ndots:0"], []), ([], ["ndots:2"])])
def test_a_task_with_the_option_ndots_never_asks_the_engine(own, of_host):
    spec = ContainerSpec(dns_config=DNSConfig(options=own))
    task = Task(spec=TaskSpec(container_spec=spec), networks_attachments=[NetworkAttachment(network=Network())])
    assert needs_resolver_file(task, (1, 51), of_host)
    [file] = plan_resolver_file(spec, [], SERVERS, [], of_host)
    text = file.data.decode()
    assert nameservers(text) == SERVERS
    assert with_servers(text, SERVERS, SERVERS) == text
    assert nameservers(with_servers(text, [], SERVERS)) == [ENGINE_RESOLVER]


def test_a_services_own_file_wins():
    assert plan_resolver_file(ContainerSpec(mounts=[Mount(target="/etc//resolv.conf")]), [], SERVERS) == []
    assert plan_resolver_file(ContainerSpec(), [PlannedFile(TARGET, b"", 0, 0, 0o444)], SERVERS) == []

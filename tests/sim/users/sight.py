"""What is really the case in the cluster at one moment, whatever the product says."""

from dataclasses import dataclass, field
from typing import NamedTuple

from swarm_agent.manager import history
from swarm_agent.manager.orchestrator.tasks import replicas_of
from swarm_agent.model.objects import Node, Service, Task
from swarm_agent.model.service.depends_on import STACK as STACK_LABEL
from swarm_agent.model.stack.deployments import Deployment

from .project import PUBLISHED, STACK, Version

LASTING = ("web", "worker", "proxy", "db")
NEIGHBOUR = "blog"


class Code(NamedTuple):
    """What a service or a container runs."""

    command: str
    image: str
    banner: str = ""

    @classmethod
    def from_container(cls, container):
        banner = "".join(it.removeprefix("BANNER=") for it in container.env if it.startswith("BANNER="))
        image = container.image
        image = Version.from_image(image).image if image.startswith(PUBLISHED) else image.partition("@")[0]
        return cls(" ".join(container.args), image, banner)

    @property
    def program(self):
        return self.command.partition(" ")[0]

    @property
    def version(self):
        return Version.from_image(self.image)


@dataclass(frozen=True)
class Sight:
    """Services are by their names in the file. Migrations and smoke tests are no part of `declared`."""

    declared: dict[str, Code]
    replicas: dict[str, int]
    running: dict[str, list[Code]]
    pages: frozenset[str]  # those that work
    schema: int
    migrations: list[Version]  # those that run
    entries: list[Deployment]
    has_all_hosts: bool
    others: dict[str, object]  # the specs of the other stack
    cut_off: dict[str, list[Code]] = field(default_factory=dict)  # see `list_cut_off`

    def runs(self, wanted):
        """Return whether these services have this code, with all replicas and no other containers."""
        lasting = {name: code for name, code in wanted.items() if code.program in LASTING}
        is_declared = wanted.items() <= self.declared.items()
        found = {name: self.running.get(name, []) + self.cut_off.get(name, []) for name in lasting}
        return is_declared and all(found[name] == [code] * self.replicas[name] for name, code in lasting.items())


def list_cut_off(cluster, stack):
    """Return, by service, the code of the tasks on a host whose loss of power the leader has not yet noticed."""
    view, cut_off = cluster.view, {}
    ready = [node for node in view.all(Node) if node.status.state == "ready"]
    dark = {node.id for node in ready if not cluster.hosts[node.description.hostname].powered}
    for task in view.all(Task):
        if task.node_id in dark and task.status.state == task.desired_state == "running":
            name = task.service_name.removeprefix(f"{stack}_")
            cut_off.setdefault(name, []).append(Code.from_container(task.spec.container))
    return cut_off


def look(cluster, stack=STACK):
    """Return the sight of a stack. The stack "" has the services that belong to none."""
    view, declared, replicas, running = cluster.view, {}, {}, {}
    for service in (it for it in view.all(Service) if it.spec.labels.get(STACK_LABEL, "") == stack):
        name, code = (
            service.spec.name.removeprefix(f"{stack}_"),
            Code.from_container(service.spec.task_template.container),
        )
        if code.program in (*LASTING, "report"):
            declared[name], replicas[name] = code, replicas_of(service) if code.program in LASTING else 0
    processes = cluster.programs.processes.values()
    for process in (it for it in processes if it.stack == stack and it.is_up and not it.is_leaving):
        name = process.task.service_name.removeprefix(f"{stack}_")
        running.setdefault(name, []).append(Code.from_container(process.task.spec.container))
    hosts_work = all(host.powered for host in cluster.hosts.values())
    return Sight(
        declared,
        replicas,
        running,
        cluster.site.list_working_pages(),
        cluster.programs.schemas[stack],
        [process.version for process in cluster.programs.select(stack, "migrate")],
        history.of_stack(view, stack),
        hosts_work and all(node.status.state == "ready" for node in view.all(Node)),
        {it.spec.name: it.spec for it in history.services_of(view, NEIGHBOUR)},
    )

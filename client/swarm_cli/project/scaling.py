"""What `stop`, `start` and `scale` share: they change only replicas, outside the stack's history."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import replace
from functools import cached_property, partial

from swarm_cli.session import Session
from swarm_client.api.errors import ClientError
from swarm_client.api.objects import list_nodes
from swarm_client.api.parts import node_state_of
from swarm_client.api.polling import poll
from swarm_client.api.schema import ServiceSpec
from swarm_client.api.waits import PATIENCE
from swarm_client.deploy.changes import DeclareService, Plan
from swarm_client.deploy.checking import ask_cluster
from swarm_client.deploy.data.backup_plans import list_covered
from swarm_client.deploy.desired import prefix_service
from swarm_client.deploy.kept import as_deployed
from swarm_client.deploy.progress import ENDED, WITH_REQUESTS, read_grace_seconds
from swarm_client.deploy.rollout.steps import describe_stop
from swarm_client.deploy.scaling import plan_scale, read_replicas
from swarm_client.operations.volume_restore import refuse_mix
from swarm_client.project.plan_text import format_plan
from swarm_client.resources.history import read_deployed_services

from .changing import Changing
from .stack import Stack


class Scaling:
    """The methods raise ClientError."""

    def __init__(self, session: Session) -> None:
        self._output, self._timeout = session.output, session.options.timeout
        self.stack = Stack(session)
        self._changing = Changing(session, self.stack)
        self.state = self._changing.state

    def named(self, names: list[str]) -> list[str]:
        """The names as the cluster spells them. The stack must exist, even without names."""
        found = self.stack.services(names)
        return [self.stack.short(service) for service in found] if names else []

    @cached_property
    def deployed(self) -> dict[str, ServiceSpec]:
        """The specs of the last kept deployment."""
        kept = [entry for entry in self.state.history if entry.kept]
        services = as_deployed(partial(read_deployed_services, self.stack.client), self.state, kept[-1]) if kept else {}
        return {self.state.to_short_name(name): service["Spec"] for name, service in services.items()}

    def run(self, heading: str, counts: Mapping[str, int], allow_mix: bool = False) -> None:
        """Give the services these replicas. Wait until the surplus tasks have ended, and the others are ready."""
        plan = plan_scale(self.state, counts, self.deployed)
        if any(counts[short] != read_replicas(self.deployed.get(short)) for short in plan.services):
            plan.notes.append("This lasts until a rollback, or a deployment that includes the service.")
        self._output.heading(f"{heading} {self.stack}")
        self._check(plan)
        if not allow_mix:
            refuse_mix(self.stack.client, self._list_starting_volumes(plan))
        self._output.diff(format_plan(plan))
        stopping = [short for short in reversed(plan.needs) if not counts[short]]  # each before what it depends on
        stops = [describe_stop(plan.services[short]) for short in stopping if short in plan.services]
        running = {short: needs for short, needs in plan.needs.items() if counts[short]}
        changes = [change for short, change in plan.services.items() if short in running]
        self._changing.apply(replace(plan, changes=list(changes), needs=running), first_steps=stops)
        for short in (it for it in stopping if it not in plan.services and self._await_surplus(it, 0)):
            self._output.line(f"{short} is stopped")
        for change in filter(_shrinks, changes):
            self._await_surplus(change.short, counts[change.short])
        self._changing.warn_of_kills()

    def _list_starting_volumes(self, plan: Plan) -> list[str]:
        """Return the managed volumes of the stopped services that get replicas."""
        starting = [it for it in plan.services.values() if it.after["replicas"] and not it.before["replicas"]]
        names = {name for change in starting for name in list_covered(change.spec)}
        return [it["Name"] for it in self.state.volumes if it["Name"] in names]

    def _check(self, plan: Plan) -> None:
        shrinking = [change.current for change in plan.services.values() if change.current and _shrinks(change)]
        plan.findings += self.stack.anonymous_data(shrinking)
        if not plan.errors and any(it.after["replicas"] for it in plan.services.values()):  # a broken one may stop
            plan.findings += ask_cluster(self.stack.client, plan, prefix_service)
        self._changing.settle(plan)

    def _await_surplus(self, short: str, count: int) -> bool:
        """A task may write until its host reports its end. Returns False if only hosts that are down owe that."""
        service, is_told = self.state.services[self.state.to_full_name(short)], False
        timeout = self._timeout + WITH_REQUESTS * read_grace_seconds(service["Spec"]["TaskTemplate"])
        for waited in poll(timeout):
            tasks = self.stack.tasks([service])
            alive = [task for task in tasks if task["Status"]["State"] not in ENDED]
            ending = [task for task in alive if not count or task["DesiredState"] == "remove"]
            if not ending:
                return True
            hosts = ", ".join(sorted({self.stack.host(task) or "no host" for task in ending}))
            down = {it["ID"] for it in list_nodes(self.stack.client) if node_state_of(it) == "down"}
            if all(task.get("NodeID") in down for task in ending):
                self._output.warn(
                    [f"tasks of {short} may still run on {hosts}, which is down; they stop when the host returns"]
                )
                return False
            if waited >= PATIENCE and not is_told:
                self._output.line(f"Waiting until the tasks of {short} on {hosts} have finished their work.")
                is_told = True
        cause = f"tasks of {short} may still run on {hosts} after {timeout:g} s"
        raise ClientError(cause, remedy="see `swarm ps`")


def _shrinks(change: DeclareService) -> bool:
    return bool(change.after["replicas"] < change.before["replicas"])

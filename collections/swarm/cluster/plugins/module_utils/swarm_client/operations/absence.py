"""Takes a node out of service for a reboot, and back. The leader moves the tasks; the client checks and waits.

The node's label is the only record of a reboot that has begun, so any machine can finish an interrupted one.
"""

from __future__ import annotations

import time
from collections.abc import Callable, Collection, Iterator
from functools import partial

from ..api import schema
from ..api.answers import Json
from ..api.client import Client
from ..api.errors import ApiError, ClientError
from ..api.objects import inspect_node, list_nodes, list_services, list_tasks
from ..api.parts import labels_of, runs_as_job
from ..api.polling import poll, retry_request
from ..api.schema import LossFinding, NodeSpec
from ..deploy.data.anonymous_volumes import list_anonymous_folders
from ..resources.cluster import find_node, node_summary
from ..resources.health import problems, short_by_drains
from ..resources.own_data import refresh_own_data
from ..resources.routes import ROUTER_LABEL, describe_router_problem, read_routers, read_routes
from ..resources.typed_cluster import summarize_nodes, update_node
from ..resources.volumes import list_managed_volumes
from ..rules.remedies import Action, advise_verb
from .readiness import list_completed_services

LABEL, LEAVING, LEAVING_VALUE = "swarm.cluster.reboot", "swarm.cluster.leaving", "reboot"
COSTS = ("volume", "data", "service", "router", "manager", "quorum")
SETTLE = 30  # the most seconds to wait for a healthy cluster before a reboot
POLL = 0.5  # seconds


def has_begun(node: Json) -> bool:
    """Return whether a reboot of the node is in progress. `node` is its summary."""
    return LABEL in node["labels"]


def format_reboot_state(node: Json) -> str:
    """Return a node's reboot state for a table. It is "-" for a host that is down."""
    if has_begun(node):
        return "begun"
    if node["state"] != "ready":
        return "-"
    reason = node.get("reboot", "")
    return reason if reason.startswith("unknown") else f"needed ({reason})" if reason else "no"


def explain_refusal(host: str, findings: list[LossFinding], accepted: Collection[str]) -> str:
    """Return why the host must not reboot; "" if the user has accepted all its costs."""
    costs = [one for one in findings if one["Severity"] == "bad" and one["Kind"] not in accepted]
    if not costs:
        return ""
    kinds = [kind for kind in COSTS if kind in {*accepted, *(one["Kind"] for one in costs)}]
    advice = f"To accept that, add {Action.ACCEPT_COSTS(*kinds)}"
    return "\n".join([f"A reboot of {host} has effects that you have not accepted:", *map(format_cost, costs), advice])


def format_cost(cost: LossFinding) -> str:
    """Return a finding as an item of a list."""
    return f"- {cost['Text']}" + (f". To avoid that, {cost['Remedy']}" if cost["Remedy"] else "")


def find_lost_folders(client: Client, node_id: str) -> Iterator[LossFinding]:
    """Yield a finding for each service with anonymous volumes on the node.

    Its next task gets empty ones on any host."""
    tasks = list_tasks(client, filters={"node": {node_id: True}})
    running = {task.get("ServiceID"): task for task in tasks if task["Status"]["State"] == "running"}
    for service in list_services(client) if running else ():
        is_local = labels_of(service).get("swarm.volumes") == "local"
        if service["ID"] not in running or runs_as_job(service["Spec"]) or is_local:
            continue
        try:
            folders = list_anonymous_folders(client, service, running[service["ID"]])
        except ClientError as error:
            if error.is_absence:  # the task has just ended
                continue
            text = f"any data in anonymous volumes will be lost, and the host cannot list these volumes: {error}"
            yield {"Kind": "data", "Severity": "warning", "Text": text, "Remedy": ""}
            return
        if folders:
            text = f"{service['Spec']['Name']} loses its data in {', '.join(folders)}, which is not in a named volume"
            remedy = (
                "copy the data to a named volume. If the data is temporary, label the service swarm.volumes.scratch=all"
            )
            yield {"Kind": "data", "Severity": "bad", "Text": text, "Remedy": remedy}


def _can_take_address(node: Json) -> bool:
    """Return whether the node would take over the floating address of a leaving router. A drained node would not."""
    is_fit = node["state"] == "ready" and node["availability"] != "drain" and LEAVING not in node["labels"]
    return is_fit and ROUTER_LABEL in node["labels"]


class Absence:
    """The planned reboot of one node, controlled through a manager. All methods raise ClientError."""

    def __init__(self, client: Client, name: str, ignored: Collection[str], timeout: int) -> None:
        self._client, self._ignored, self._timeout = client, ignored, timeout
        self._id, self.host = name, name

    def read_node(self) -> Json:
        """Return the node's summary."""
        found = find_node(list_nodes(self._client), self._id)
        if found is None:
            raise ClientError(f"the cluster has no node {self._id}; add its host with {Action.ADD_HOST()}")
        node: Json = node_summary(found)
        self._id, self.host = node["id"], node["hostname"] or node["id"]
        return node

    def read_status(self, *, with_names: bool = True) -> schema.Absence:
        """Return the effects and the progress of the node's absence."""
        status: schema.Absence = self._client.get(f"/swarm-agent/v1/absences/{self._id}", names=int(with_names))
        return status

    def check(self, accepted: Collection[str]) -> schema.Absence:
        """Check that the node may reboot now, and return the status of its absence."""
        node = self.read_node()
        for other in summarize_nodes(self._client):
            if has_begun(other) and other["id"] != self._id:
                raise ClientError(f"the reboot of {other['hostname']} has not ended; reboot that host first")
        if not has_begun(node):
            if node["availability"] == "pause":
                raise ClientError(
                    f"{self.host} is paused, so its tasks would not start again after a reboot; activate or drain it"
                )
            subject = f"the cluster is not healthy enough to reboot {self.host}"
            self._wait_until_clear(self._list_cluster_problems, subject, _advise_ignoring(), min(SETTLE, self._timeout))
        refresh_own_data(self._client, inspect_node(self._client, self._id))
        return self._check_costs(accepted)

    def _check_costs(self, accepted: Collection[str]) -> schema.Absence:
        answer = self.read_status()
        answer["Findings"] += find_lost_folders(self._client, self._id)
        if text := explain_refusal(self.host, answer["Findings"], accepted):
            raise ClientError(text)
        return answer

    def begin(self, boot: str) -> None:
        """Pause the node, unless it is drained, and make its router's health endpoint fail."""

        def change_spec(spec: NodeSpec) -> NodeSpec:
            labels = {LEAVING: LEAVING_VALUE, **(spec.get("Labels") or {}), LABEL: boot}
            return {**spec, "Labels": labels, "Availability": "drain" if spec["Availability"] == "drain" else "pause"}

        self._update_node(change_spec)

    def wait_until_empty(self, accepted: Collection[str], notice: int) -> schema.Absence:
        """Wait until nothing depends on the node, and for `notice` seconds. Then check and return the costs again."""
        noticed = time.monotonic() + notice
        subject = f"{self.host} is still in use"
        self._wait_until_clear(self._list_remaining_work, subject, "Fix that, or raise the timeout.", self._timeout)
        time.sleep(max(0.0, noticed - time.monotonic()))
        if not has_begun(self.read_node()):
            raise ClientError(f"someone has changed the availability of {self.host}, which cancels its reboot")
        return self._check_costs(accepted)

    def wait_until_present(self) -> None:
        advice = f"See `journalctl -b -u swarm-agent -u docker -u swarm-router` on {self.host}."
        advice += f" The host gets no tasks until you run {Action.SAME_RUN()} again."
        subject = f"{self.host} has not returned to the cluster"
        self._wait_until_clear(
            lambda: self._list_node_problems() or self._list_path_problems(), subject, advice, self._timeout
        )

    def end(self) -> None:
        """Undo `begin`."""

        def change_spec(spec: NodeSpec) -> NodeSpec:
            labels = dict(spec.get("Labels") or {})
            if labels.pop(LABEL, None) is None:
                return spec
            if labels.get(LEAVING) == LEAVING_VALUE:
                del labels[LEAVING]
            return {**spec, "Labels": labels, "Availability": "drain" if spec["Availability"] == "drain" else "active"}

        self._update_node(change_spec)

    def wait_for_services(self) -> None:
        subject = f"{self.host} is up, but the services have not recovered"
        self._wait_until_clear(
            lambda: self._list_cluster_problems() or self._list_path_problems(),
            subject,
            _advise_ignoring(),
            self._timeout,
        )

    def _update_node(self, change: Callable[[NodeSpec], NodeSpec]) -> None:
        """Change the node's spec. Retry after a conflict and during a leader election."""
        update = partial(update_node, self._client, self._id, change)
        try:
            retry_request(update, lambda error: error.conflict or error.transient, SETTLE, POLL)
        except ApiError as refusal:
            raise ClientError(f"cannot change the node {self.host}: {refusal}") from None

    def _wait_until_clear(self, look: Callable[[], list[str]], subject: str, advice: str, timeout: int) -> None:
        """Wait until `look` finds nothing. A failed request counts as a finding, because the leader may change."""
        for _waited in poll(timeout, POLL):
            try:
                found = look()
            except ClientError as error:
                found = [str(error)]
            if not found:
                return
        raise ClientError(f"{subject} after {timeout} s: {'; '.join(found)}. {advice}")

    def _list_remaining_work(self) -> list[str]:
        if not has_begun(self.read_node()):
            return []
        answer = self.read_status(with_names=False)
        # An ignored service may fail to start elsewhere, but its tasks on this host must still end in order.
        found = [text for name, text in answer["Remaining"].items() if name not in self._ignored]
        tasks = list_tasks(self._client, filters={"node": {self._id: True}}) if not found else []
        if any(task.get("ServiceID") and task["Status"]["State"] == "running" for task in tasks):
            found += [*answer["Remaining"].values()] or ["tasks still run there"]
        nodes = summarize_nodes(self._client)
        if answer["Floating"] and any(map(_can_take_address, nodes)):
            found.append(f"it still holds {answer['Floating']}; see `journalctl -u swarm-address` on the routers")
        if any(ROUTER_LABEL in node["labels"] for node in nodes if node["id"] == self._id):
            found += self._list_floating_problems()
        leads = any(node["leader"] for node in nodes if node["id"] == self._id)
        if leads and sum(node["reachability"] == "reachable" for node in nodes) > 1:
            found.append("it is still the leader; see `journalctl -u swarm-agent` there")
        return found

    def _list_node_problems(self) -> list[str]:
        node, nodes = self.read_node(), list_nodes(self._client)
        found: list[str] = problems(nodes, [], [self._id], managers=False)
        if node["role"] == "manager" and node["reachability"] != "reachable":
            found.append(f"manager {self.host} is {node['reachability']}")
        own = [router for router in read_routers(self._client, nodes) if router["id"] == self._id]
        found += filter(None, map(describe_router_problem, own))
        return found + (self._list_floating_problems() if own else [])

    def _list_path_problems(self) -> list[str]:
        """Return the node's broken network paths. A firewall rule or WireGuard may not survive a reboot.

        They are not checked before the reboot, because the reboot may fix them."""
        return self.read_status(with_names=False)["OwnPaths"]

    def _list_floating_problems(self) -> list[str]:
        return [one["Problem"] for one in read_routes(self._client).get("Floating") or () if one["Problem"]]

    def _list_cluster_problems(self) -> list[str]:
        nodes, services = list_nodes(self._client), list_services(self._client, status=True)
        ignored = {*self._ignored, *short_by_drains(nodes, services, list_managed_volumes(self._client))}
        ignored.update(list_completed_services(self._client, services))
        answer = self.read_status(with_names=False)
        unsettled = answer["Unsettled"]
        found = [*self._list_node_problems(), *answer["OtherPaths"]]
        found += problems(nodes, services, [], ignored, managers=False)
        return list(dict.fromkeys([*found, *(text for name, text in unsettled.items() if name not in ignored)]))


def _advise_ignoring() -> str:
    return f"{advise_verb('status')} shows the cause. To ignore a service, add {Action.IGNORE_SERVICE('NAME')}"

"""The table of every call that the agent answers itself. All other requests go to the engine.

A call is answered on the host that received it, or from a manager's store (cluster.py), or by both in turn. The
managers' handlers are given by name, because their modules cost several MiB that few workers ever need.
"""

from __future__ import annotations

import asyncio
import importlib
from collections.abc import Callable
from functools import partial
from typing import TYPE_CHECKING, NamedTuple

from swarm_agent.model.errors import ClusterError
from swarm_agent.model.objects import Service, Task
from swarm_agent.node.cluster_node import ClusterNode

from . import (
    access_logins,
    archives,
    build_limit,
    containers,
    engine_volumes,
    events,
    execs,
    folder_base,
    folders,
    host_names,
    image_pins,
    image_uploads,
    images,
    log_search,
    logs,
    networks,
    originals,
    own_disks,
    plain_containers,
    ports,
    reboots,
    submissions,
    surveys,
    system,
    this_node,
    volume_writes,
)
from .context import LocalContext, LocalHandler, match
from .message import Request, Response, Stream
from .remote import OF_AN_AGENT

if TYPE_CHECKING:
    from swarm_agent.node.manager_role import ManagerRole

Condition = Callable[[ClusterNode, str], bool]
"""Whether an entry applies to this node and this query string."""


async def ask_cluster(context: LocalContext) -> Response:
    """Let the call's `on_manager` handler answer, here or on the leader."""
    from . import cluster

    return await cluster.answer(context, *_on_manager(context.request))


async def handle(manager: ManagerRole | ClusterError, request: Request) -> Response:
    """Answer from this manager's store, as the leader does with a forwarded request."""
    from . import cluster

    return await cluster.handle(manager, request, *_on_manager(request))


def _on_manager(request: Request) -> tuple[str, str]:
    found = find(request.method, request.path)
    return (found[0].on_manager, found[1]) if found else ("", "")


async def _page(context: LocalContext) -> Response | Stream:
    # Most hosts never need this module. Import it in a thread to avoid blocking the event loop.
    ui = await asyncio.to_thread(importlib.import_module, "swarm_agent.api.ui")
    answer: Response | Stream = await ui.handle(context)
    return answer


async def _import_and_call(module: str, name: str, context: LocalContext) -> Response | Stream:
    """Run a handler whose module loads the managers' code."""
    answer: Response | Stream = await getattr(importlib.import_module(f"swarm_agent.api.{module}"), name)(context)
    return answer


_ask_disks = partial(_import_and_call, "disks")
_read_backup = partial(_import_and_call, "backup_reads")
_stopping_tasks = partial(volume_writes.guarded, ask_cluster)


def _always(node: ClusterNode, query: str) -> bool:
    return True


def _member(node: ClusterNode, query: str) -> bool:
    return node.local_state != "inactive"


def _manager(node: ClusterNode, query: str) -> bool:
    return node.is_manager


def _cluster_filter(node: ClusterNode, query: str) -> bool:
    return "is-task" in query or ("network" in query and _member(node, query))


class ApiCall(NamedTuple):
    """Who answers a call."""

    here: LocalHandler = ask_cluster  # on the host that received it
    on_manager: str = ""  # MODULE.NAME, in this package, of the handler behind `ask_cluster`
    when: Condition = _always  # if false, the request goes to the engine


CALLS: dict[tuple[str, str], ApiCall] = {
    # This node
    ("GET", "/_ping"): ApiCall(system.ping),
    ("HEAD", "/_ping"): ApiCall(system.ping),
    ("GET", "/version"): ApiCall(system.version),
    ("GET", "/info"): ApiCall(system.info),
    ("GET", "/events"): ApiCall(events.open_events, when=_manager),
    ("POST", "/swarm/init"): ApiCall(this_node.init),
    ("POST", "/swarm/join"): ApiCall(this_node.join),
    ("POST", "/swarm/leave"): ApiCall(this_node.leave),
    ("POST", "/swarm/unlock"): ApiCall(this_node.unlock),
    # The cluster's objects
    ("GET", "/swarm"): ApiCall(on_manager="objects.inspect_swarm"),
    ("POST", "/swarm/update"): ApiCall(on_manager="objects.update_swarm"),
    ("GET", "/swarm/unlockkey"): ApiCall(on_manager="objects.unlock_key"),
    ("GET", "/services"): ApiCall(on_manager="objects.list_services"),
    ("POST", "/services/create"): ApiCall(partial(image_pins.declare, ask_cluster), "objects.create_service"),
    ("GET", "/services/{id}"): ApiCall(on_manager="objects.inspect_service"),
    ("POST", "/services/{id}/update"): ApiCall(partial(image_pins.declare, ask_cluster), "objects.update_service"),
    ("DELETE", "/services/{id}"): ApiCall(on_manager="objects.remove_service"),
    ("GET", "/services/{id}/logs"): ApiCall(partial(logs.open_logs, Service)),
    ("GET", "/tasks"): ApiCall(on_manager="objects.list_tasks"),
    ("GET", "/tasks/{id}"): ApiCall(on_manager="objects.inspect_task"),
    ("GET", "/tasks/{id}/logs"): ApiCall(partial(logs.open_logs, Task)),
    ("GET", "/nodes"): ApiCall(on_manager="objects.list_nodes"),
    ("GET", "/nodes/{id}"): ApiCall(on_manager="objects.inspect_node"),
    ("POST", "/nodes/{id}/update"): ApiCall(on_manager="objects.update_node"),
    ("DELETE", "/nodes/{id}"): ApiCall(on_manager="objects.remove_node"),
    ("GET", "/secrets"): ApiCall(on_manager="objects.list_secrets"),
    ("POST", "/secrets/create"): ApiCall(on_manager="objects.create_secret"),
    ("GET", "/secrets/{id}"): ApiCall(on_manager="objects.inspect_secret"),
    ("POST", "/secrets/{id}/update"): ApiCall(on_manager="objects.update_secret"),
    ("DELETE", "/secrets/{id}"): ApiCall(on_manager="objects.remove_secret"),
    ("GET", "/configs"): ApiCall(on_manager="objects.list_configs"),
    ("POST", "/configs/create"): ApiCall(on_manager="objects.create_config"),
    ("GET", "/configs/{id}"): ApiCall(on_manager="objects.inspect_config"),
    ("POST", "/configs/{id}/update"): ApiCall(on_manager="objects.update_config"),
    ("DELETE", "/configs/{id}"): ApiCall(on_manager="objects.remove_config"),
    # Calls that concern both cluster and engine
    ("GET", "/networks"): ApiCall(networks.list_networks, when=_member),
    ("GET", "/networks/{id}"): ApiCall(networks.inspect, when=_member),
    ("POST", "/networks/create"): ApiCall(partial(networks.create, ask_cluster), "objects.create_network", _member),
    ("POST", "/networks/prune"): ApiCall(partial(networks.prune, ask_cluster), "objects.prune_networks", _member),
    ("DELETE", "/networks/{id}"): ApiCall(partial(networks.remove, ask_cluster), "objects.remove_network", _member),
    ("POST", "/networks/{id}/connect"): ApiCall(plain_containers.connect, when=_member),
    ("POST", "/networks/{id}/disconnect"): ApiCall(plain_containers.disconnect, when=_member),
    ("POST", "/containers/create"): ApiCall(plain_containers.create_container),
    ("GET", "/containers/json"): ApiCall(plain_containers.list_containers, when=_cluster_filter),
    ("POST", "/volumes/create"): ApiCall(engine_volumes.create, when=_member),
    ("POST", "/volumes/prune"): ApiCall(engine_volumes.prune, when=_member),
    ("DELETE", "/volumes/{id}"): ApiCall(engine_volumes.remove, when=_member),
    ("GET", "/distribution/{path}/json"): ApiCall(images.distribution, when=_manager),
    # Calls of swarm and the web page, which Swarm does not have
    ("GET", "/swarm-agent/metrics"): ApiCall(this_node.metrics),
    ("GET", "/swarm-agent/v1/absences/{id}"): ApiCall(on_manager="losses.of_reboot"),
    ("GET", "/swarm-agent/v1/access-keys"): ApiCall(on_manager="access_keys.list_keys"),
    ("POST", "/swarm-agent/v1/access-keys"): ApiCall(on_manager="access_keys.add_key"),
    ("DELETE", "/swarm-agent/v1/access-keys/{id}"): ApiCall(on_manager="access_keys.remove_key"),
    ("GET", "/swarm-agent/v1/access-logins"): ApiCall(access_logins.list_logins),
    ("GET", "/swarm-agent/v1/archives/{id}"): ApiCall(archives.download),
    ("PUT", "/swarm-agent/v1/archives/{id}"): ApiCall(archives.upload),
    ("PUT", "/swarm-agent/v1/archives/{id}/files"): ApiCall(archives.merge),
    ("POST", "/swarm-agent/v1/backup-reads"): ApiCall(archives.read_backup),
    ("GET", "/swarm-agent/v1/builds/limit"): ApiCall(build_limit.inspect),
    ("POST", "/swarm-agent/v1/builds/limit"): ApiCall(build_limit.apply),
    ("GET", "/swarm-agent/v1/caller"): ApiCall(system.caller),
    ("GET", "/swarm-agent/v1/copies/{id}"): ApiCall(folders.written),
    ("POST", "/swarm-agent/v1/copies/{id}"): ApiCall(folders.preview_copy),
    ("GET", "/swarm-agent/v1/default-backups"): ApiCall(on_manager="default_backups.report"),
    ("POST", "/swarm-agent/v1/default-backups"): ApiCall(on_manager="default_backups.declare"),
    ("DELETE", "/swarm-agent/v1/default-backups"): ApiCall(on_manager="default_backups.turn_off"),
    ("GET", "/swarm-agent/v1/releases"): ApiCall(on_manager="releases.list_releases"),
    ("POST", "/swarm-agent/v1/releases"): ApiCall(partial(submissions.submit, ask_cluster), "releases.submit"),
    ("GET", "/swarm-agent/v1/releases/{id}"): ApiCall(on_manager="releases.inspect"),
    ("POST", "/swarm-agent/v1/releases/{id}/cancel"): ApiCall(on_manager="releases.cancel"),
    ("POST", "/swarm-agent/v1/releases/{id}/seen"): ApiCall(on_manager="releases.acknowledge"),
    ("GET", "/swarm-agent/v1/deployments"): ApiCall(on_manager="deployments.list_history"),
    ("DELETE", "/swarm-agent/v1/deployments"): ApiCall(on_manager="deployments.forget"),
    ("GET", "/swarm-agent/v1/deployments/{id}/services"): ApiCall(on_manager="deployments.list_services"),
    ("GET", "/swarm-agent/v1/disks"): ApiCall(partial(_ask_disks, "show_usage")),
    ("POST", "/swarm-agent/v1/disks/release"): ApiCall(partial(_ask_disks, "release_reserve")),
    ("GET", "/swarm-agent/v1/set-aside"): ApiCall(partial(_ask_disks, "list_copies")),
    ("DELETE", "/swarm-agent/v1/set-aside/{id}"): ApiCall(partial(_ask_disks, "delete_copy")),
    ("GET", "/swarm-agent/v1/own-disks"): ApiCall(own_disks.show_usage),
    ("POST", "/swarm-agent/v1/own-disks/release"): ApiCall(own_disks.release_reserve),
    ("DELETE", "/swarm-agent/v1/own-set-aside/{id}"): ApiCall(own_disks.delete_copy),
    ("GET", "/swarm-agent/v1/own-volumes"): ApiCall(own_disks.confirm_volumes),
    ("GET", "/swarm-agent/v1/encryption"): ApiCall(on_manager="encryption.report"),
    ("GET", "/swarm-agent/v1/ends"): ApiCall(on_manager="ends.list_causes"),
    ("POST", "/swarm-agent/v1/execs/{id}/interrupt"): ApiCall(execs.interrupt),
    ("GET", "/swarm-agent/v1/explain"): ApiCall(this_node.explain),
    ("GET", "/swarm-agent/v1/explain/{id}"): ApiCall(on_manager="operations.explain_object"),
    ("GET", "/swarm-agent/v1/folders/{id}"): ApiCall(folders.inspect),
    ("POST", "/swarm-agent/v1/folders/{id}"): ApiCall(folders.preview),
    ("GET", "/swarm-agent/v1/images"): ApiCall(images.list_images),
    ("GET", "/swarm-agent/v1/images/copies"): ApiCall(on_manager="image_copies.list_copies"),
    ("GET", "/swarm-agent/v1/images/tags"): ApiCall(on_manager="tags.report"),
    ("POST", "/swarm-agent/v1/images/tags/check"): ApiCall(on_manager="tags.check"),
    ("POST", "/swarm-agent/v1/images/tags/daily"): ApiCall(on_manager="tags.set_daily"),
    ("POST", "/swarm-agent/v1/images/builds"): ApiCall(images.note_builds),
    ("GET", "/swarm-agent/v1/images/folder-base"): ApiCall(folder_base.describe_base),
    ("POST", "/swarm-agent/v1/images/layers"): ApiCall(image_uploads.count_layers),
    ("PUT", "/swarm-agent/v1/images/uploads"): ApiCall(image_uploads.upload),
    ("POST", "/swarm-agent/v1/nodes/{id}/socket"): ApiCall(image_uploads.open_socket),
    ("POST", "/swarm-agent/v1/images/next"): ApiCall(on_manager="prefetch.announce"),
    ("POST", "/swarm-agent/v1/images/push"): ApiCall(on_manager="images.push_image"),
    ("GET", "/swarm-agent/v1/kills"): ApiCall(on_manager="ends.list_recent_kills"),
    ("GET", "/swarm-agent/v1/jobs/{id}/runs"): ApiCall(on_manager="ends.list_runs"),
    ("POST", "/swarm-agent/v1/jobs/{id}/runs"): ApiCall(on_manager="ends.start_run"),
    ("GET", "/swarm-agent/v1/level"): ApiCall(this_node.level),
    ("GET", "/swarm-agent/v1/joint-loss"): ApiCall(on_manager="losses.joint"),
    ("GET", "/swarm-agent/v1/logs"): ApiCall(log_search.search_all_hosts),
    ("DELETE", "/swarm-agent/v1/logs"): ApiCall(on_manager="deployments.purge_logs"),
    ("GET", "/swarm-agent/v1/logs/host"): ApiCall(log_search.search_this_host),
    ("GET", "/swarm-agent/v1/losses"): ApiCall(on_manager="losses.report"),
    ("GET", "/swarm-agent/v1/losses/{id}"): ApiCall(on_manager="losses.report"),
    ("POST", "/swarm-agent/v1/managers"): ApiCall(this_node.try_managers),
    ("GET", "/swarm-agent/v1/members"): ApiCall(this_node.members),
    ("GET", "/swarm-agent/v1/mesh"): ApiCall(this_node.mesh),
    ("GET", "/swarm-agent/v1/notifications"): ApiCall(on_manager="notifications.list_receivers"),
    ("POST", "/swarm-agent/v1/notifications/test"): ApiCall(on_manager="notifications.send_test"),
    ("GET", "/swarm-agent/v1/offsite"): ApiCall(on_manager="offsite.status"),
    ("POST", "/swarm-agent/v1/offsite"): ApiCall(on_manager="offsite.declare"),
    ("DELETE", "/swarm-agent/v1/offsite"): ApiCall(on_manager="offsite.turn_off"),
    ("POST", "/swarm-agent/v1/offsite/sync"): ApiCall(on_manager="offsite.sync"),
    ("POST", "/swarm-agent/v1/originals/{id}/copy"): ApiCall(originals.copy),
    ("POST", "/swarm-agent/v1/originals/{id}/defaults"): ApiCall(originals.show_defaults),
    ("POST", "/swarm-agent/v1/originals/{id}/measure"): ApiCall(originals.measure),
    ("POST", "/swarm-agent/v1/originals/{id}/preview"): ApiCall(originals.preview),
    ("POST", "/swarm-agent/v1/originals/{id}/read"): ApiCall(originals.read),
    ("POST", "/swarm-agent/v1/originals/{id}/return"): ApiCall(originals.return_files),
    ("POST", "/swarm-agent/v1/host-names"): ApiCall(host_names.note_names),
    ("GET", "/swarm-agent/v1/containers/{id}/ports"): ApiCall(containers.list_ports),
    ("GET", "/swarm-agent/v1/containers/{id}/own-data"): ApiCall(containers.show_own_data),
    ("POST", "/swarm-agent/v1/containers/{id}/successor"): ApiCall(containers.note_successor),
    ("POST", "/swarm-agent/v1/own-data"): ApiCall(containers.report_own_data),
    ("POST", "/swarm-agent/v1/probes"): ApiCall(containers.run_probes),
    ("GET", "/swarm-agent/v1/overlaps"): ApiCall(networks.list_overlaps),
    ("GET", "/swarm-agent/v1/page-tokens"): ApiCall(on_manager="operations.list_tokens"),
    ("POST", "/swarm-agent/v1/page-tokens"): ApiCall(on_manager="operations.create_token"),
    ("DELETE", "/swarm-agent/v1/page-tokens/{id}"): ApiCall(on_manager="operations.remove_token"),
    ("POST", "/swarm-agent/v1/ports/{id}"): ApiCall(ports.connect),
    ("GET", "/swarm-agent/v1/quorum"): ApiCall(this_node.quorum),
    ("POST", "/swarm-agent/v1/quorum"): ApiCall(this_node.recover_quorum),
    ("POST", "/swarm-agent/v1/quorum/survey"): ApiCall(this_node.survey_backup),
    ("DELETE", "/swarm-agent/v1/quorum"): ApiCall(on_manager="quorum.finish"),
    ("POST", "/swarm-agent/v1/rebalance"): ApiCall(on_manager="operations.rebalance"),
    ("GET", "/swarm-agent/v1/handover/{id}"): ApiCall(on_manager="backups.handover"),
    ("GET", "/swarm-agent/v1/reboot"): ApiCall(reboots.need),
    ("GET", "/swarm-agent/v1/recovery/{id}"): ApiCall(on_manager="backups.recovery"),
    ("POST", "/swarm-agent/v1/restore"): ApiCall(this_node.restore),
    ("GET", "/swarm-agent/v1/maintenance/{id}"): ApiCall(on_manager="maintenance.read_status"),
    ("POST", "/swarm-agent/v1/maintenance/{id}"): ApiCall(on_manager="maintenance.turn_on"),
    ("DELETE", "/swarm-agent/v1/maintenance/{id}"): ApiCall(on_manager="maintenance.turn_off"),
    ("GET", "/swarm-agent/v1/previews"): ApiCall(on_manager="previews.list_setups"),
    ("POST", "/swarm-agent/v1/previews"): ApiCall(on_manager="previews.open_preview"),
    ("POST", "/swarm-agent/v1/previews/{id}/seed"): ApiCall(on_manager="previews.seed_preview"),
    ("DELETE", "/swarm-agent/v1/previews/{id}"): ApiCall(on_manager="previews.remove_preview"),
    ("POST", "/swarm-agent/v1/preview-setups/{id}"): ApiCall(on_manager="previews.store_setup"),
    ("DELETE", "/swarm-agent/v1/preview-setups/{id}"): ApiCall(on_manager="previews.remove_setup"),
    ("GET", "/swarm-agent/v1/preview-setups/{id}/login"): ApiCall(on_manager="previews.show_login"),
    ("POST", "/swarm-agent/v1/preview-setups/{id}/login"): ApiCall(on_manager="previews.renew_login"),
    ("GET", "/swarm-agent/v1/routes"): ApiCall(on_manager="http_routes.list_routes"),
    ("GET", "/swarm-agent/v1/routes/ca"): ApiCall(on_manager="http_routes.local_root"),
    ("POST", "/swarm-agent/v1/routes/{id}/renew"): ApiCall(on_manager="http_routes.renew"),
    ("POST", "/swarm-agent/v1/runs"): ApiCall(on_manager="runs.create"),
    ("POST", "/swarm-agent/v1/runs/{id}/renew"): ApiCall(on_manager="runs.renew"),
    ("POST", "/swarm-agent/v1/runs/{id}/start"): ApiCall(on_manager="runs.start"),
    ("GET", "/swarm-agent/v1/samples"): ApiCall(this_node.samples),
    ("POST", "/swarm-agent/v1/services/{id}/pause"): ApiCall(on_manager="operations.pause_update"),
    ("POST", "/swarm-agent/v1/services/{id}/continue"): ApiCall(on_manager="operations.continue_update"),
    ("POST", "/swarm-agent/v1/snapshot"): ApiCall(this_node.snapshot),
    ("GET", "/swarm-agent/v1/stacks/{id}/backups"): ApiCall(on_manager="project_backups.inspect"),
    ("POST", "/swarm-agent/v1/stacks/{id}/backups"): ApiCall(on_manager="project_backups.back_up"),
    ("POST", "/swarm-agent/v1/stacks/{id}/backups/restore"): ApiCall(on_manager="project_backups.check_restore"),
    ("GET", "/swarm-agent/v1/unprotected-data"): ApiCall(on_manager="project_backups.list_unprotected_data"),
    ("POST", "/swarm-agent/v1/state-backups"): ApiCall(on_manager="backups.plan_state"),
    ("GET", "/swarm-agent/v1/surveys/{id}"): ApiCall(surveys.show_all_hosts),
    ("GET", "/swarm-agent/v1/own-survey/{id}"): ApiCall(surveys.show_this_host),
    ("GET", "/swarm-agent/v1/traffic/{id}"): ApiCall(this_node.traffic),
    ("GET", "/swarm-agent/v1/ui/{path}"): ApiCall(_page),
    ("GET", "/swarm-agent/v1/usage"): ApiCall(on_manager="usage.report"),
    ("GET", "/swarm-agent/v1/own-usage"): ApiCall(this_node.usage),
    ("POST", "/swarm-agent/v1/validate"): ApiCall(on_manager="validation.validate"),
    ("GET", "/swarm-agent/v1/variables"): ApiCall(on_manager="variables.list_names"),
    ("GET", "/swarm-agent/v1/variables/{id}"): ApiCall(on_manager="variables.list_names"),
    ("POST", "/swarm-agent/v1/variables/{id}"): ApiCall(on_manager="variables.change"),
    ("GET", "/swarm-agent/v1/variables/{id}/values"): ApiCall(on_manager="variables.list_values"),
    ("GET", "/swarm-agent/v1/variables/{id}/history"): ApiCall(on_manager="variables.list_history"),
    ("GET", "/swarm-agent/v1/variables/{id}/history/values"): ApiCall(on_manager="variables.list_history_values"),
    ("POST", "/swarm-agent/v1/variables/{id}/history/purge"): ApiCall(on_manager="variables.purge_history"),
    ("GET", "/swarm-agent/v1/volume-hosts/{id}"): ApiCall(engine_volumes.hosts),
    ("GET", "/swarm-agent/v1/volumes/{id}/backups"): ApiCall(on_manager="backups.inspect"),
    ("POST", "/swarm-agent/v1/volumes/{id}/backups"): ApiCall(on_manager="backups.back_up"),
    ("DELETE", "/swarm-agent/v1/volumes/{id}/backups"): ApiCall(on_manager="backups.cancel"),
    ("POST", "/swarm-agent/v1/services/{id}/backup-exec"): ApiCall(partial(_read_backup, "exec_in_copy")),
    ("POST", "/swarm-agent/v1/volumes/{id}/backups/archive"): ApiCall(partial(_read_backup, "download_archive")),
    ("POST", "/swarm-agent/v1/volumes/{id}/backups/copy"): ApiCall(partial(_read_backup, "copy_backup")),
    ("POST", "/swarm-agent/v1/volumes/{id}/backups/fetch"): ApiCall(partial(_read_backup, "fetch_in_place")),
    ("POST", "/swarm-agent/v1/volumes/{id}/backups/files"): ApiCall(partial(_read_backup, "list_files")),
    ("POST", "/swarm-agent/v1/volumes/{id}/backups/refresh"): ApiCall(on_manager="backups.refresh"),
    ("GET", "/swarm-agent/v1/volumes/{id}/proof"): ApiCall(on_manager="proofs.inspect"),
    ("POST", "/swarm-agent/v1/volumes/{id}/proof"): ApiCall(on_manager="proofs.start"),
    ("DELETE", "/swarm-agent/v1/volumes/{id}/proof"): ApiCall(on_manager="proofs.cancel"),
    ("POST", "/swarm-agent/v1/volumes/{id}/restore"): ApiCall(_stopping_tasks, "backups.restore"),
    ("GET", "/swarm-agent/v1/volume-warnings"): ApiCall(on_manager="volumes.list_warnings"),
    ("GET", "/swarm-agent/v1/volumes"): ApiCall(on_manager="volumes.list_volumes"),
    ("GET", "/swarm-agent/v1/volumes/{id}"): ApiCall(on_manager="volumes.inspect"),
    ("DELETE", "/swarm-agent/v1/volumes/{id}"): ApiCall(on_manager="volumes.remove"),
    ("POST", "/swarm-agent/v1/volumes/{id}/adopt"): ApiCall(_stopping_tasks, "volumes.adopt"),
    ("POST", "/swarm-agent/v1/volumes/{id}/move"): ApiCall(_stopping_tasks, "volumes.move"),
    ("DELETE", "/swarm-agent/v1/volumes/{id}/move"): ApiCall(on_manager="volumes.cancel_move"),
}
"""By method and path. `{id}` stands for one part of the path, and `{path}` for one or more."""

UPLOADS = (
    archives.upload,
    archives.merge,
    archives.read_backup,
    folders.preview,
    folders.preview_copy,
    image_uploads.upload,
    originals.preview,
    originals.return_files,
)
"""The handlers that read a body of any size themselves."""

_SPANNING = [(method, path.partition("{path}"), found) for (method, path), found in CALLS.items() if "{path}" in path]

_OF_THE_CLUSTER = {path.split("/")[1] for (_, path), found in CALLS.items() if found.here is ask_cluster}
"""First parts of paths that the engine never gets. It would answer an unknown call there as its own swarm mode."""


def handler_for(node: ClusterNode, method: str, path: str, query: str) -> tuple[LocalHandler, str] | None:
    """Return a request's handler and search term, or None if it goes to the engine. `path` has no version prefix."""
    if found := find(method, path):
        return (found[0].here, found[1]) if found[0].when(node, query) else None
    if OF_AN_AGENT.fullmatch(path):
        return None
    return (ask_cluster, "") if path.removeprefix("/").partition("/")[0] in _OF_THE_CLUSTER else None


def find(method: str, path: str) -> tuple[ApiCall, str] | None:
    """Return a call's entry and the search term in its path."""
    for wanted, (before, _, after), found in _SPANNING:
        if method == wanted and path.startswith(before) and path.removeprefix(before).endswith(after):
            return found, path.removeprefix(before).removesuffix(after)
    return match(CALLS, method, path)

"""All labels of this project: where each belongs, and which feature level it needs.

The managers, the Compose reader and the reference follow this table. Each feature's own file in the agent parses the
values, and tests/unit/model/test_label_table.py checks that those parsers and this table agree.
"""

from __future__ import annotations

from . import levels
from .label_rules import ANY_NAME, Label, LabelTable, Place


def _make_rows(place: Place, level: int, *names: str) -> list[Label]:
    return [Label(name, place, level) for name in names]


def _make_internal_rows(place: Place, level: int, *names: str) -> list[Label]:
    return [Label(name, place, level, is_internal=True) for name in names]


def _name_route(option: Label) -> Label:
    """Return the row of a route's option below the name of a further route."""
    name = option.name.replace("swarm.http.", f"swarm.http.routes.{ANY_NAME}.")
    return Label(name, Place.SERVICE, max(option.level, levels.ROUTE_RULES))


_ROUTE_OPTIONS = (
    *_make_rows(Place.SERVICE, levels.ROUTES, "swarm.http.host", "swarm.http.path", "swarm.http.port"),
    Label("swarm.http.protocol", Place.SERVICE, levels.ROUTES, (("https", levels.ROUTE_RULES),)),
    *_make_rows(Place.SERVICE, levels.ROUTE_RULES, "swarm.http.allow", "swarm.http.basic_auth"),
    *_make_rows(Place.SERVICE, levels.ROUTE_RULES, "swarm.http.forward_auth", "swarm.http.forward_auth_headers"),
    *_make_rows(Place.SERVICE, levels.SIGN_IN, "swarm.http.forward_auth_sign_in", "swarm.http.pass_preflight"),
    *_make_rows(Place.SERVICE, levels.ROUTE_RULES, "swarm.http.redirect", "swarm.http.redirect_from"),
    *_make_rows(Place.SERVICE, levels.ROUTE_RULES, "swarm.http.strip_path", "swarm.http.hsts"),
    *_make_rows(Place.SERVICE, levels.ROUTE_RULES, f"swarm.http.header.{ANY_NAME}"),
    *_make_rows(Place.SERVICE, levels.COMPRESSION, "swarm.http.compress"),
    *_make_rows(Place.SERVICE, levels.ERROR_PAGES, "swarm.http.error_page"),
)

_ROWS = (
    # Services.
    *_make_rows(Place.SERVICE, levels.ANY, "swarm.task.devices", "swarm.task.privileged", "swarm.task.shm_size"),
    *_make_rows(Place.SERVICE, levels.ANY, "swarm.task.runtime", "swarm.task.gpus", "swarm.task.socket"),
    *_make_rows(Place.SERVICE, levels.ANY, "swarm.update.place_within", "swarm.rebalance"),
    Label(
        "swarm.job.cron",
        Place.SERVICE,
        levels.ANY,
        (("@manual", levels.MANUAL_JOBS),),
        level_with_zone=levels.TIME_ZONES,
    ),
    Label("swarm.job.missed", Place.SERVICE, levels.ANY),
    Label("swarm.job.overlap", Place.SERVICE, levels.ANY, (("queue", levels.QUEUED_JOBS),)),
    *_make_rows(Place.SERVICE, levels.MANUAL_JOBS, "swarm.job.manual", "swarm.job.compose"),
    *_make_rows(Place.SERVICE, levels.ANY, "swarm.publish.addresses", "swarm.publish.nodes"),
    *_make_rows(Place.SERVICE, levels.START_ORDER, "swarm.task.depends_on"),
    *_make_rows(Place.SERVICE, levels.COMPOSE_TASKS, "swarm.task.compose", "swarm.task.links"),
    *_make_rows(Place.SERVICE, levels.COMPOSE_TASKS, "swarm.task.start_within", "swarm.update.max_down"),
    *_make_rows(Place.SERVICE, levels.PORT_ADDRESSES, "swarm.publish.ports"),
    *_make_rows(Place.SERVICE, levels.HOST_NAMESPACES, "swarm.task.pid", "swarm.task.ipc"),
    *_make_rows(Place.SERVICE, levels.ANSWER_CHECKS, "swarm.update.check"),
    *_make_rows(Place.SERVICE, levels.DATA_NOTES, "swarm.task.program"),
    *_make_rows(Place.SERVICE, levels.PRIVATE_FILES, "swarm.task.private_files"),
    *_make_rows(Place.SERVICE, levels.IPV6_PORTS, "swarm.publish.ipv6"),
    *_ROUTE_OPTIONS,
    *map(_name_route, _ROUTE_OPTIONS),
    *_make_rows(Place.SERVICE, levels.ROUTES, "swarm.http.certificate"),
    *_make_rows(Place.SERVICE, levels.ROUTE_RULES, "swarm.http.send_proxy"),
    Label("swarm.backup.repository", Place.SERVICE, levels.BACKUPS, (("cluster", levels.CLUSTER_REPOSITORY),)),
    *_make_rows(Place.SERVICE, levels.BACKUPS, "swarm.backup.password", "swarm.backup.keys"),
    Label("swarm.backup.schedule", Place.SERVICE, levels.BACKUPS, level_with_zone=levels.TIME_ZONES),
    *_make_rows(Place.SERVICE, levels.BACKUPS, "swarm.backup.keep", "swarm.backup.command", "swarm.backup.volumes"),
    *_make_rows(Place.SERVICE, levels.BACKUPS, "swarm.backup.max_pause"),
    *_make_rows(Place.SERVICE, levels.DEFAULT_BACKUPS, "swarm.backup.default"),
    *_make_rows(Place.SERVICE, levels.MIGRATION_BACKUPS, "swarm.backup.before"),
    *_make_rows(Place.SERVICE, levels.PROOFS, "swarm.backup.verify", "swarm.backup.verify_command"),
    *_make_rows(Place.SERVICE, levels.PROOFS, "swarm.backup.verify_within", "swarm.backup.verify_start"),
    Label("swarm.volumes", Place.SERVICE, levels.VOLUMES, (("local", levels.ANY),)),
    *_make_rows(Place.SERVICE, levels.ANY, "swarm.volumes.scratch"),
    *_make_rows(Place.SERVICE, levels.ANY, "swarm.volumes.replicated"),  # an older manager only keeps its warning
    # Only the Compose reader acts on these. What it makes of them has its own level.
    *_make_rows(Place.SERVICE, levels.ANY, "swarm.volumes.data", "swarm.volumes.content", "swarm.volumes.merged"),
    *_make_rows(Place.SERVICE, levels.ANY, "swarm.volumes.send"),
    # Containers.
    *_make_rows(Place.TASK, levels.ANY, "swarm.task.socket"),
    *_make_rows(Place.CONTAINER, levels.ANY, "swarm.task.socket"),
    # The cluster.
    *_make_rows(Place.CLUSTER, levels.ANY, "swarm.images", "swarm.rebalance", "swarm.volumes"),
    *_make_rows(Place.CLUSTER, levels.ANY, "swarm.volumes.keep_old", "swarm.limits.tasks", "swarm.limits.services"),
    *_make_rows(Place.CLUSTER, levels.ANY, "swarm.limits.networks", "swarm.limits.secrets", "swarm.limits.configs"),
    *_make_rows(Place.CLUSTER, levels.ROUTES, "swarm.http.acme.directory", "swarm.http.acme.ca"),
    *_make_rows(Place.CLUSTER, levels.ROUTES, "swarm.http.acme.contact", "swarm.http.acme.eab_id"),
    *_make_rows(Place.CLUSTER, levels.ROUTES, "swarm.http.acme.eab_secret", "swarm.http.check_names"),
    *_make_rows(Place.CLUSTER, levels.ROUTES, "swarm.http.local_ca", "swarm.http.trusted_proxies"),
    *_make_rows(Place.CLUSTER, levels.ROUTES, "swarm.http.proxy_protocol", "swarm.http.access_log"),
    *_make_rows(Place.CLUSTER, levels.DNS_CHALLENGES, "swarm.http.acme.dns_provider", "swarm.http.acme.dns_secret"),
    *_make_rows(Place.CLUSTER, levels.DNS_CHALLENGES, "swarm.http.acme.dns_domains", "swarm.http.acme.dns_resolvers"),
    *_make_rows(Place.CLUSTER, levels.DNS_CHALLENGES, "swarm.http.acme.dns_wait"),
    *_make_rows(Place.CLUSTER, levels.NOTIFICATIONS, "swarm.notify.secret", "swarm.notify.after", "swarm.notify.name"),
    *_make_rows(Place.CLUSTER, levels.ENCRYPTION, "swarm.encryption"),
    # Nodes.
    *_make_rows(Place.NODE, levels.ROUTES, "swarm.http.router"),
    *_make_rows(Place.NODE, levels.ANY, "swarm.cluster.leaving", "swarm.volumes"),
    *_make_rows(Place.NODE, levels.ANY, "swarm.build.memory"),  # deployments read it
    # What the programs set.
    *_make_internal_rows(Place.SERVICE, levels.ANY, "swarm.cluster.registry_login", "swarm.deploy.data"),
    *_make_internal_rows(Place.SERVICE, levels.RUNS, "swarm.run.of", "swarm.run.stack", "swarm.run.detached"),
    *_make_internal_rows(Place.SERVICE, levels.COMPANION_VOLUMES, "swarm.volumes.beside"),
    *_make_internal_rows(Place.SERVICE, levels.PRIVATE_FILES, "swarm.deploy.owners"),
    *_make_internal_rows(Place.SERVICE, levels.DATA_NOTES, "swarm.deploy.awaited"),
    *_make_internal_rows(Place.SERVICE, levels.SAFE_DEFAULTS, "swarm.deploy.reversible", "swarm.deploy.until_success"),
    *_make_internal_rows(Place.MOUNT, levels.ANY, "swarm.volumes.folder", "swarm.volumes.path", "swarm.volumes.owner"),
    *_make_internal_rows(Place.MOUNT, levels.MERGED_FOLDERS, "swarm.volumes.files", "swarm.volumes.files.order"),
    *_make_internal_rows(Place.CONTAINER, levels.ANY, "swarm.agent.dns"),
    *_make_internal_rows(Place.NODE, levels.ANY, "swarm.cluster.upgrade"),
    *_make_internal_rows(Place.NODE, levels.REBOOTS, "swarm.cluster.reboot"),
    *_make_internal_rows(Place.CLUSTER, levels.ANY, "swarm.cluster.restore"),  # a state of any level may be restored
    *_make_internal_rows(Place.SECRET, levels.ANY, "swarm.cluster.content", "swarm.deploy.holder"),
    *_make_internal_rows(Place.HOST, levels.ANY, "swarm.agent.version", "swarm.agent.reboot", "swarm.volumes.holder"),
    *_make_internal_rows(Place.HOST, levels.ANY, "swarm.content.image", "swarm.content.task", "swarm.volumes.reserved"),
    *_make_internal_rows(Place.HOST, levels.PROOFS, "swarm.proof.folder"),
)

TABLE = LabelTable(_ROWS)

"""All labels of this project: where each belongs, and which feature level it needs.

The managers, the Compose reader and the reference follow this table. Each feature's own file in the agent parses the
values, and tests/unit/model/test_label_table.py checks that those parsers and this table agree.
"""

from __future__ import annotations

from .label_rules import ANY_NAME, Label, LabelTable, Place


def _make_rows(place: Place, level: int, *names: str) -> list[Label]:
    return [Label(name, place, level) for name in names]


def _make_internal_rows(place: Place, level: int, *names: str) -> list[Label]:
    return [Label(name, place, level, is_internal=True) for name in names]


def _name_route(option: Label) -> Label:
    """Return the row of a route's option below the name of a further route."""
    name = option.name.replace("swarm.http.", f"swarm.http.routes.{ANY_NAME}.")
    return Label(name, Place.SERVICE, max(option.level, 4))


_ROUTE_OPTIONS = (
    *_make_rows(Place.SERVICE, 3, "swarm.http.host", "swarm.http.path", "swarm.http.port"),
    Label("swarm.http.protocol", Place.SERVICE, 3, (("https", 4),)),
    *_make_rows(Place.SERVICE, 4, "swarm.http.allow", "swarm.http.basic_auth", "swarm.http.forward_auth"),
    *_make_rows(Place.SERVICE, 4, "swarm.http.forward_auth_headers"),
    *_make_rows(Place.SERVICE, 5, "swarm.http.forward_auth_sign_in", "swarm.http.pass_preflight"),
    *_make_rows(Place.SERVICE, 4, "swarm.http.redirect", "swarm.http.redirect_from", "swarm.http.strip_path"),
    *_make_rows(Place.SERVICE, 4, "swarm.http.hsts", f"swarm.http.header.{ANY_NAME}"),
    *_make_rows(Place.SERVICE, 6, "swarm.http.compress", "swarm.http.error_page"),
)

_ROWS = (
    # Services.
    *_make_rows(Place.SERVICE, 1, "swarm.task.devices", "swarm.task.privileged", "swarm.task.shm_size"),
    *_make_rows(Place.SERVICE, 1, "swarm.task.runtime", "swarm.task.gpus", "swarm.task.socket"),
    *_make_rows(Place.SERVICE, 1, "swarm.update.place_within", "swarm.rebalance"),
    Label("swarm.job.cron", Place.SERVICE, 1, (("@manual", 7),), level_with_zone=6),
    Label("swarm.job.missed", Place.SERVICE, 1),
    Label("swarm.job.overlap", Place.SERVICE, 1, (("queue", 7),)),
    *_make_rows(Place.SERVICE, 7, "swarm.job.manual", "swarm.job.compose"),
    *_make_rows(Place.SERVICE, 1, "swarm.publish.addresses", "swarm.publish.nodes"),
    *_make_rows(Place.SERVICE, 3, "swarm.task.depends_on"),
    *_make_rows(Place.SERVICE, 4, "swarm.task.compose", "swarm.task.links", "swarm.task.start_within"),
    *_make_rows(Place.SERVICE, 4, "swarm.update.max_down", "swarm.publish.ports"),
    *_make_rows(Place.SERVICE, 5, "swarm.task.pid", "swarm.task.ipc"),
    *_make_rows(Place.SERVICE, 6, "swarm.update.check"),
    *_make_rows(Place.SERVICE, 8, "swarm.task.program", "swarm.task.private_files"),
    *_make_rows(Place.SERVICE, 8, "swarm.publish.ipv6"),
    *_ROUTE_OPTIONS,
    *map(_name_route, _ROUTE_OPTIONS),
    *_make_rows(Place.SERVICE, 3, "swarm.http.certificate"),
    *_make_rows(Place.SERVICE, 4, "swarm.http.send_proxy"),
    Label("swarm.backup.repository", Place.SERVICE, 3, (("cluster", 4),)),
    *_make_rows(Place.SERVICE, 3, "swarm.backup.password", "swarm.backup.keys"),
    Label("swarm.backup.schedule", Place.SERVICE, 3, level_with_zone=6),
    *_make_rows(Place.SERVICE, 3, "swarm.backup.keep", "swarm.backup.command"),
    *_make_rows(Place.SERVICE, 3, "swarm.backup.volumes", "swarm.backup.max_pause"),
    *_make_rows(Place.SERVICE, 5, "swarm.backup.before", "swarm.backup.verify", "swarm.backup.verify_command"),
    *_make_rows(Place.SERVICE, 5, "swarm.backup.verify_within"),
    *_make_rows(Place.SERVICE, 5, "swarm.backup.verify_start"),
    Label("swarm.volumes", Place.SERVICE, 3, (("local", 1),)),
    *_make_rows(Place.SERVICE, 1, "swarm.volumes.scratch"),
    *_make_rows(Place.SERVICE, 1, "swarm.volumes.replicated"),  # an older manager only keeps its warning
    # Only the Compose reader acts on these. What it makes of them has its own level.
    *_make_rows(Place.SERVICE, 1, "swarm.volumes.data", "swarm.volumes.content", "swarm.volumes.merged"),
    *_make_rows(Place.SERVICE, 1, "swarm.volumes.send"),
    # Containers.
    *_make_rows(Place.TASK, 1, "swarm.task.socket"),
    *_make_rows(Place.CONTAINER, 1, "swarm.task.socket"),
    # The cluster.
    *_make_rows(Place.CLUSTER, 1, "swarm.images", "swarm.rebalance", "swarm.volumes", "swarm.volumes.keep_old"),
    *_make_rows(Place.CLUSTER, 1, "swarm.limits.tasks", "swarm.limits.services", "swarm.limits.networks"),
    *_make_rows(Place.CLUSTER, 1, "swarm.limits.secrets", "swarm.limits.configs"),
    *_make_rows(Place.CLUSTER, 3, "swarm.http.acme.directory", "swarm.http.acme.ca", "swarm.http.acme.contact"),
    *_make_rows(Place.CLUSTER, 3, "swarm.http.acme.eab_id"),
    *_make_rows(Place.CLUSTER, 3, "swarm.http.acme.eab_secret", "swarm.http.check_names", "swarm.http.local_ca"),
    *_make_rows(Place.CLUSTER, 3, "swarm.http.trusted_proxies"),
    *_make_rows(Place.CLUSTER, 3, "swarm.http.proxy_protocol", "swarm.http.access_log"),
    *_make_rows(Place.CLUSTER, 4, "swarm.http.acme.dns_provider", "swarm.http.acme.dns_secret"),
    *_make_rows(Place.CLUSTER, 4, "swarm.http.acme.dns_domains"),
    *_make_rows(Place.CLUSTER, 4, "swarm.http.acme.dns_resolvers", "swarm.http.acme.dns_wait", "swarm.notify.secret"),
    *_make_rows(Place.CLUSTER, 4, "swarm.notify.after", "swarm.notify.name"),
    *_make_rows(Place.CLUSTER, 5, "swarm.encryption"),
    # Nodes.
    *_make_rows(Place.NODE, 3, "swarm.http.router"),
    *_make_rows(Place.NODE, 1, "swarm.cluster.leaving", "swarm.volumes"),
    *_make_rows(Place.NODE, 1, "swarm.build.memory"),  # deployments read it
    # What the programs set.
    *_make_internal_rows(Place.SERVICE, 1, "swarm.cluster.registry_login", "swarm.deploy.data"),
    *_make_internal_rows(Place.SERVICE, 4, "swarm.run.of", "swarm.run.stack", "swarm.run.detached"),
    *_make_internal_rows(Place.SERVICE, 7, "swarm.volumes.beside"),
    *_make_internal_rows(Place.SERVICE, 8, "swarm.deploy.owners", "swarm.deploy.awaited"),
    *_make_internal_rows(Place.MOUNT, 1, "swarm.volumes.folder", "swarm.volumes.path", "swarm.volumes.owner"),
    *_make_internal_rows(Place.MOUNT, 5, "swarm.volumes.files", "swarm.volumes.files.order"),
    *_make_internal_rows(Place.CONTAINER, 1, "swarm.agent.dns"),
    *_make_internal_rows(Place.NODE, 1, "swarm.cluster.upgrade"),
    *_make_internal_rows(Place.NODE, 5, "swarm.cluster.reboot"),
    *_make_internal_rows(Place.CLUSTER, 1, "swarm.cluster.restore"),  # a state of any level may be restored
    *_make_internal_rows(Place.SECRET, 1, "swarm.cluster.content", "swarm.deploy.holder"),
    *_make_internal_rows(Place.HOST, 1, "swarm.agent.version", "swarm.agent.reboot", "swarm.volumes.holder"),
    *_make_internal_rows(Place.HOST, 1, "swarm.content.image", "swarm.content.task", "swarm.volumes.reserved"),
    *_make_internal_rows(Place.HOST, 5, "swarm.proof.folder"),
)

TABLE = LabelTable(_ROWS)

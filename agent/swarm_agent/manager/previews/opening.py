"""Creates or renews a preview at the start of its deployment, within the limits of previews and certificates."""

from __future__ import annotations

import unicodedata

from msgspec.structs import replace

from swarm_agent.access.ownership import Owners
from swarm_agent.manager.control import levels
from swarm_agent.manager.control.site_certificates import settings_of
from swarm_agent.model import limits
from swarm_agent.model.errors import BadRequest, Conflict, refusing
from swarm_agent.model.levels import V0_11
from swarm_agent.model.routing import router_settings, routes
from swarm_agent.model.stack.previews import Preview, PreviewRequest, PreviewSetup
from swarm_agent.model.times import SECOND, parse_rfc3339, rfc3339
from swarm_agent.store.tx import Tx
from swarm_client.rules import preview_names as names
from swarm_client.rules.words import join_names

from . import logins, removal, seeding
from .setups import choose_protection, require_setup

WEEK = 7 * 24 * 3600 * SECOND
LONGEST_BRANCH = 255


def open_preview(tx: Tx, request: PreviewRequest) -> Preview:
    """Return the branch's preview with a whole lifetime, and with these host names. Raises ClusterError."""
    setup, branch = require_setup(tx, request.project), unicodedata.normalize("NFC", request.branch)
    if not branch.strip() or not branch.isprintable() or len(branch) > LONGEST_BRANCH:
        raise BadRequest(f"a preview's name must have 1 to {LONGEST_BRANCH} printable characters")
    preview = tx.get(Preview, names.name_stack(setup.id, branch))
    if preview is None and request.must_exist:
        raise Conflict(f"preview {branch} was removed during this deployment")
    preview = preview or _create_preview(tx, setup, branch)
    if preview.branch != branch:
        raise Conflict(f"preview {preview.branch} has the stack {preview.id}; choose another name")
    if preview.is_removed:
        awaited = join_names([it.display_name for it in removal.list_holders(tx, preview.id)]) or "the leader"
        raise Conflict(f"preview {branch} is being removed, which waits for {awaited}; try later, or use another name")
    if preview.has_login(setup.settings):  # a set-up from before level 9 has none yet
        setup = logins.provide_login(tx, setup)
    _check_hosts(preview, request.hosts)
    _count_certificates(tx, setup, [host for host in request.hosts if host not in preview.hosts])
    hosts = list(dict.fromkeys([*request.hosts, *preview.hosts]))  # a rollback needs the earlier ones
    hosts = hosts[: 2 * limits.PREVIEW_HOSTS.most]
    memory = max(preview.memory, setup.settings.memory)
    return tx.update(replace(preview, hosts=hosts, memory=memory, seconds_left=setup.settings.lifetime))


def _create_preview(tx: Tx, setup: PreviewSetup, branch: str) -> Preview:
    settings, stack = setup.settings, names.name_stack(setup.id, branch)
    others = tx.find(Preview, project=setup.id)
    running = [it.branch for it in others if not it.is_removed]
    if len(running) >= settings.limit:
        raise Conflict(
            f"{setup.id} has reached its limit of {settings.limit} previews: {join_names(running, 10) or 'none'}",
            remedy=f"remove one with `swarm preview rm BRANCH`, or ask for `swarm preview set {setup.id} --limit N`",
        )
    if len(others) - len(running) >= limits.PREVIEWS.most:
        raise Conflict("too many removed previews wait for a host that is down", remedy="see `swarm preview ls`")
    if taken := sorted(name for name in Owners(tx).volume_names if names.read_stack(name) == stack):
        raise Conflict(f"volume {join_names(taken)} exists, and is no preview's; use another name")
    seeding.choose_backups(tx, settings.seed)
    host = f"{names.shorten_branch(setup.id, branch)}.{settings.domain}"
    preview = Preview(id=stack, project=setup.id, branch=branch, host=host, is_seeded=not settings.seed)
    if levels.current(tx) >= V0_11:
        protection = choose_protection(tx, settings)
        preview = replace(preview, began_isolated=protection.is_isolated, began_with_login=protection.has_login)
    return tx.create(preview)


def _check_hosts(preview: Preview, hosts: list[str]) -> None:
    if len(hosts) > limits.PREVIEW_HOSTS.most:
        raise BadRequest(limits.refusal(limits.PREVIEW_HOSTS, len(hosts)))
    for host in hosts:
        with refusing(kind=BadRequest):
            is_plain = routes.read_names(host) == (host,) and not host.startswith("*")
        if not is_plain or not names.is_within(host, preview.host):
            raise BadRequest(f"the preview cannot have the name {host:.300}, but only {preview.host} and names below")


def _count_certificates(tx: Tx, setup: PreviewSetup, hosts: list[str]) -> None:
    """Charge new names to the week's budget. All projects count, because they may share a registered domain."""
    has_local_ca = settings_of(tx)[0].local_ca
    since = rfc3339(parse_rfc3339(tx.now) - WEEK)
    recent = {host for it in tx.all(PreviewSetup) for host, at in it.certified.items() if at > since}
    new = {host for host in hosts if not (has_local_ca and router_settings.is_local(host))} - recent
    if not new:
        return
    if len(recent) + len(new) > setup.settings.certificates:
        raise Conflict(
            f"previews have used {len(recent)} of their {setup.settings.certificates} certificates in the last seven "
            f"days, and this one needs {len(new)}; the CA's remaining ones are kept for other stacks",
            remedy=f"wait, reuse a recent name, or ask for `swarm preview set {setup.id} --certificates N`",
        )
    kept = {host: at for host, at in setup.certified.items() if at > since}
    tx.update(replace(setup, certified=kept | dict.fromkeys(sorted(new), tx.now)))

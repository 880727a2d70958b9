"""Which role each API call needs. A key is refused every call that is not listed here.

A role lets a key make the call. What the call may then read and write is decided on the stored objects.
"""

from __future__ import annotations

import enum
import re
from functools import cache

from swarm_agent.model.errors import BadRequest, Forbidden
from swarm_agent.model.stack.access import AccessKey

Call = tuple[str, str]
"""A method and a path. `{id}` and `{node}` stand for one part of the path, and `{path}` for one or more."""


class Need(enum.Enum):
    """Who may make a call, besides administrators."""

    VIEW = ("view", "deploy")
    DEPLOY = ("deploy",)
    ADMINISTRATOR = ()


VIEW, DEPLOY, ADMINISTRATOR = Need.VIEW, Need.DEPLOY, Need.ADMINISTRATOR

NEEDS: dict[Call, Need] = {
    # ps, logs, history and explain
    ("GET", "/_ping"): VIEW,
    ("HEAD", "/_ping"): VIEW,
    ("GET", "/version"): VIEW,
    ("GET", "/info"): VIEW,
    ("GET", "/swarm"): VIEW,
    ("GET", "/nodes"): VIEW,
    ("GET", "/nodes/{id}"): VIEW,
    ("GET", "/services"): VIEW,
    ("GET", "/services/{id}"): VIEW,
    ("GET", "/services/{id}/logs"): VIEW,
    ("GET", "/tasks"): VIEW,
    ("GET", "/tasks/{id}"): VIEW,
    ("GET", "/tasks/{id}/logs"): VIEW,
    ("GET", "/swarm-agent/v1/caller"): VIEW,
    ("GET", "/swarm-agent/v1/deployments"): VIEW,
    ("GET", "/swarm-agent/v1/ends"): VIEW,
    ("GET", "/swarm-agent/v1/kills"): VIEW,
    ("GET", "/swarm-agent/v1/explain/{id}"): VIEW,
    ("GET", "/swarm-agent/v1/images/copies"): VIEW,
    ("GET", "/swarm-agent/v1/images/tags"): VIEW,
    ("GET", "/swarm-agent/v1/jobs/{id}/runs"): VIEW,
    ("GET", "/swarm-agent/v1/level"): VIEW,
    ("GET", "/swarm-agent/v1/logs"): VIEW,
    ("GET", "/swarm-agent/v1/losses"): VIEW,
    ("GET", "/swarm-agent/v1/maintenance/{id}"): VIEW,
    ("GET", "/swarm-agent/v1/previews"): VIEW,
    ("GET", "/swarm-agent/v1/routes"): VIEW,
    ("GET", "/swarm-agent/v1/routes/ca"): VIEW,
    ("GET", "/swarm-agent/v1/usage"): VIEW,
    ("GET", "/swarm-agent/v1/variables"): VIEW,
    ("GET", "/swarm-agent/v1/variables/{id}"): VIEW,
    ("GET", "/swarm-agent/v1/variables/{id}/history"): VIEW,
    # Deployments, variables, runs and backups
    ("POST", "/swarm-agent/v1/variables/{id}"): DEPLOY,
    ("GET", "/swarm-agent/v1/variables/{id}/values"): DEPLOY,
    ("GET", "/swarm-agent/v1/variables/{id}/history/values"): DEPLOY,
    ("POST", "/services/create"): DEPLOY,
    ("POST", "/services/{id}/update"): DEPLOY,
    ("DELETE", "/services/{id}"): DEPLOY,
    ("GET", "/secrets"): DEPLOY,
    ("POST", "/secrets/create"): DEPLOY,
    ("GET", "/secrets/{id}"): DEPLOY,
    ("POST", "/secrets/{id}/update"): DEPLOY,
    ("DELETE", "/secrets/{id}"): DEPLOY,
    ("GET", "/configs"): DEPLOY,
    ("POST", "/configs/create"): DEPLOY,
    ("GET", "/configs/{id}"): DEPLOY,
    ("POST", "/configs/{id}/update"): DEPLOY,
    ("DELETE", "/configs/{id}"): DEPLOY,
    ("GET", "/networks"): DEPLOY,
    ("GET", "/networks/{id}"): DEPLOY,
    ("POST", "/networks/create"): DEPLOY,
    ("DELETE", "/networks/{id}"): DEPLOY,
    ("POST", "/swarm-agent/v1/validate"): DEPLOY,
    ("POST", "/swarm-agent/v1/images/tags/check"): DEPLOY,
    ("GET", "/swarm-agent/v1/releases"): DEPLOY,
    ("POST", "/swarm-agent/v1/releases"): DEPLOY,
    ("GET", "/swarm-agent/v1/releases/{id}"): DEPLOY,
    ("POST", "/swarm-agent/v1/releases/{id}/cancel"): DEPLOY,
    ("POST", "/swarm-agent/v1/releases/{id}/seen"): DEPLOY,
    ("GET", "/swarm-agent/v1/deployments/{id}/services"): DEPLOY,
    ("POST", "/swarm-agent/v1/jobs/{id}/runs"): DEPLOY,
    ("POST", "/swarm-agent/v1/maintenance/{id}"): DEPLOY,
    ("DELETE", "/swarm-agent/v1/maintenance/{id}"): DEPLOY,
    ("GET", "/swarm-agent/v1/preview-setups/{id}/login"): DEPLOY,
    ("POST", "/swarm-agent/v1/previews"): DEPLOY,
    ("POST", "/swarm-agent/v1/previews/{id}/seed"): DEPLOY,
    ("DELETE", "/swarm-agent/v1/previews/{id}"): DEPLOY,
    ("POST", "/swarm-agent/v1/runs"): DEPLOY,
    ("POST", "/swarm-agent/v1/runs/{id}/renew"): DEPLOY,
    ("POST", "/swarm-agent/v1/runs/{id}/start"): DEPLOY,
    ("GET", "/swarm-agent/v1/surveys/{id}"): DEPLOY,
    ("GET", "/swarm-agent/v1/volume-hosts/{id}"): DEPLOY,
    ("GET", "/swarm-agent/v1/volume-warnings"): DEPLOY,
    ("GET", "/swarm-agent/v1/volumes"): DEPLOY,
    ("GET", "/swarm-agent/v1/volumes/{id}"): DEPLOY,
    ("POST", "/swarm-agent/v1/volumes/{id}/adopt"): DEPLOY,
    ("GET", "/swarm-agent/v1/stacks/{id}/backups"): DEPLOY,
    ("POST", "/swarm-agent/v1/stacks/{id}/backups"): DEPLOY,
    ("GET", "/swarm-agent/v1/volumes/{id}/backups"): DEPLOY,
    ("POST", "/swarm-agent/v1/volumes/{id}/backups"): DEPLOY,
    ("DELETE", "/swarm-agent/v1/volumes/{id}/backups"): DEPLOY,
    ("POST", "/swarm-agent/v1/services/{id}/backup-exec"): DEPLOY,
    ("POST", "/swarm-agent/v1/volumes/{id}/backups/archive"): DEPLOY,
    ("POST", "/swarm-agent/v1/volumes/{id}/backups/copy"): DEPLOY,
    ("POST", "/swarm-agent/v1/volumes/{id}/backups/fetch"): DEPLOY,
    ("POST", "/swarm-agent/v1/volumes/{id}/backups/files"): DEPLOY,
    ("POST", "/swarm-agent/v1/volumes/{id}/backups/refresh"): DEPLOY,
    ("GET", "/swarm-agent/v1/volumes/{id}/proof"): DEPLOY,
    ("POST", "/swarm-agent/v1/volumes/{id}/proof"): DEPLOY,
    ("DELETE", "/swarm-agent/v1/volumes/{id}/proof"): DEPLOY,
    # Images
    ("GET", "/distribution/{path}/json"): DEPLOY,
    ("GET", "/swarm-agent/v1/images"): DEPLOY,
    ("POST", "/swarm-agent/v1/images/builds"): DEPLOY,
    ("GET", "/swarm-agent/v1/images/folder-base"): DEPLOY,
    ("POST", "/swarm-agent/v1/images/layers"): DEPLOY,
    ("PUT", "/swarm-agent/v1/images/uploads"): DEPLOY,
    ("POST", "/images/create"): DEPLOY,
    ("GET", "/images/{path}/json"): DEPLOY,
    ("POST", "/images/{path}/tag"): DEPLOY,
    ("DELETE", "/images/{path}"): DEPLOY,
    # Calls about a task or its folders, which go to the task's host
    ("GET", "/containers/{id}/json"): DEPLOY,
    ("POST", "/containers/{id}/attach"): DEPLOY,
    ("POST", "/containers/{id}/exec"): DEPLOY,
    ("POST", "/containers/{id}/kill"): DEPLOY,
    ("POST", "/containers/{id}/resize"): DEPLOY,
    ("POST", "/containers/{id}/wait"): DEPLOY,
    ("GET", "/exec/{id}/json"): DEPLOY,
    ("POST", "/exec/{id}/resize"): DEPLOY,
    ("POST", "/exec/{id}/start"): DEPLOY,
    ("GET", "/swarm-agent/v1/nodes/{node}/copies/{id}"): DEPLOY,
    ("POST", "/swarm-agent/v1/nodes/{node}/copies/{id}"): DEPLOY,
    ("POST", "/swarm-agent/v1/nodes/{node}/execs/{id}/interrupt"): DEPLOY,
    ("GET", "/swarm-agent/v1/nodes/{node}/folders/{id}"): DEPLOY,
    ("POST", "/swarm-agent/v1/nodes/{node}/folders/{id}"): DEPLOY,
    ("POST", "/swarm-agent/v1/nodes/{node}/ports/{id}"): DEPLOY,
    # All other calls of the agent
    ("GET", "/events"): ADMINISTRATOR,
    ("POST", "/swarm/init"): ADMINISTRATOR,
    ("POST", "/swarm/join"): ADMINISTRATOR,
    ("POST", "/swarm/leave"): ADMINISTRATOR,
    ("POST", "/swarm/unlock"): ADMINISTRATOR,
    ("POST", "/swarm/update"): ADMINISTRATOR,
    ("GET", "/swarm/unlockkey"): ADMINISTRATOR,
    ("POST", "/nodes/{id}/update"): ADMINISTRATOR,
    ("DELETE", "/nodes/{id}"): ADMINISTRATOR,
    ("POST", "/networks/prune"): ADMINISTRATOR,
    ("POST", "/networks/{id}/connect"): ADMINISTRATOR,
    ("POST", "/networks/{id}/disconnect"): ADMINISTRATOR,
    ("POST", "/containers/create"): ADMINISTRATOR,
    ("GET", "/containers/json"): ADMINISTRATOR,
    ("POST", "/volumes/create"): ADMINISTRATOR,
    ("POST", "/volumes/prune"): ADMINISTRATOR,
    ("DELETE", "/volumes/{id}"): ADMINISTRATOR,
    ("GET", "/swarm-agent/metrics"): ADMINISTRATOR,
    ("GET", "/swarm-agent/v1/absences/{id}"): ADMINISTRATOR,
    ("GET", "/swarm-agent/v1/access-keys"): ADMINISTRATOR,
    ("POST", "/swarm-agent/v1/access-keys"): ADMINISTRATOR,
    ("DELETE", "/swarm-agent/v1/access-keys/{id}"): ADMINISTRATOR,
    ("GET", "/swarm-agent/v1/access-logins"): ADMINISTRATOR,
    ("GET", "/swarm-agent/v1/archives/{id}"): ADMINISTRATOR,
    ("PUT", "/swarm-agent/v1/archives/{id}"): ADMINISTRATOR,
    ("PUT", "/swarm-agent/v1/archives/{id}/files"): ADMINISTRATOR,
    ("POST", "/swarm-agent/v1/backup-reads"): ADMINISTRATOR,
    ("GET", "/swarm-agent/v1/builds/limit"): ADMINISTRATOR,
    ("POST", "/swarm-agent/v1/builds/limit"): ADMINISTRATOR,
    ("GET", "/swarm-agent/v1/copies/{id}"): ADMINISTRATOR,
    ("POST", "/swarm-agent/v1/copies/{id}"): ADMINISTRATOR,
    ("GET", "/swarm-agent/v1/default-backups"): ADMINISTRATOR,
    ("POST", "/swarm-agent/v1/default-backups"): ADMINISTRATOR,
    ("DELETE", "/swarm-agent/v1/default-backups"): ADMINISTRATOR,
    ("POST", "/swarm-agent/v1/images/tags/daily"): ADMINISTRATOR,
    ("DELETE", "/swarm-agent/v1/deployments"): ADMINISTRATOR,
    ("GET", "/swarm-agent/v1/disks"): ADMINISTRATOR,
    ("POST", "/swarm-agent/v1/disks/release"): ADMINISTRATOR,
    ("GET", "/swarm-agent/v1/set-aside"): ADMINISTRATOR,
    ("DELETE", "/swarm-agent/v1/set-aside/{id}"): ADMINISTRATOR,
    ("GET", "/swarm-agent/v1/own-disks"): ADMINISTRATOR,
    ("POST", "/swarm-agent/v1/own-disks/release"): ADMINISTRATOR,
    ("DELETE", "/swarm-agent/v1/own-set-aside/{id}"): ADMINISTRATOR,
    ("GET", "/swarm-agent/v1/own-survey/{id}"): ADMINISTRATOR,
    ("GET", "/swarm-agent/v1/own-usage"): ADMINISTRATOR,
    ("GET", "/swarm-agent/v1/own-volumes"): ADMINISTRATOR,
    ("GET", "/swarm-agent/v1/encryption"): ADMINISTRATOR,
    ("POST", "/swarm-agent/v1/execs/{id}/interrupt"): ADMINISTRATOR,
    ("GET", "/swarm-agent/v1/explain"): ADMINISTRATOR,
    ("GET", "/swarm-agent/v1/folders/{id}"): ADMINISTRATOR,
    ("POST", "/swarm-agent/v1/folders/{id}"): ADMINISTRATOR,
    ("POST", "/swarm-agent/v1/variables/{id}/history/purge"): ADMINISTRATOR,
    ("POST", "/swarm-agent/v1/images/next"): ADMINISTRATOR,
    ("POST", "/swarm-agent/v1/images/push"): ADMINISTRATOR,
    ("POST", "/swarm-agent/v1/nodes/{id}/socket"): ADMINISTRATOR,
    ("GET", "/swarm-agent/v1/joint-loss"): ADMINISTRATOR,
    ("DELETE", "/swarm-agent/v1/logs"): ADMINISTRATOR,
    ("GET", "/swarm-agent/v1/logs/host"): ADMINISTRATOR,
    ("GET", "/swarm-agent/v1/losses/{id}"): ADMINISTRATOR,
    ("POST", "/swarm-agent/v1/managers"): ADMINISTRATOR,
    ("GET", "/swarm-agent/v1/members"): ADMINISTRATOR,
    ("GET", "/swarm-agent/v1/mesh"): ADMINISTRATOR,
    ("GET", "/swarm-agent/v1/notifications"): ADMINISTRATOR,
    ("POST", "/swarm-agent/v1/notifications/test"): ADMINISTRATOR,
    ("GET", "/swarm-agent/v1/offsite"): ADMINISTRATOR,
    ("POST", "/swarm-agent/v1/offsite"): ADMINISTRATOR,
    ("DELETE", "/swarm-agent/v1/offsite"): ADMINISTRATOR,
    ("POST", "/swarm-agent/v1/offsite/sync"): ADMINISTRATOR,
    ("POST", "/swarm-agent/v1/host-names"): ADMINISTRATOR,
    ("GET", "/swarm-agent/v1/containers/{id}/ports"): ADMINISTRATOR,
    ("GET", "/swarm-agent/v1/containers/{id}/own-data"): ADMINISTRATOR,
    ("POST", "/swarm-agent/v1/containers/{id}/successor"): ADMINISTRATOR,
    ("POST", "/swarm-agent/v1/own-data"): ADMINISTRATOR,
    ("POST", "/swarm-agent/v1/probes"): ADMINISTRATOR,
    ("POST", "/swarm-agent/v1/originals/{id}/copy"): ADMINISTRATOR,
    ("POST", "/swarm-agent/v1/originals/{id}/defaults"): ADMINISTRATOR,
    ("POST", "/swarm-agent/v1/originals/{id}/measure"): ADMINISTRATOR,
    ("POST", "/swarm-agent/v1/originals/{id}/preview"): ADMINISTRATOR,
    ("POST", "/swarm-agent/v1/originals/{id}/read"): ADMINISTRATOR,
    ("POST", "/swarm-agent/v1/originals/{id}/return"): ADMINISTRATOR,
    ("GET", "/swarm-agent/v1/overlaps"): ADMINISTRATOR,
    ("GET", "/swarm-agent/v1/page-tokens"): ADMINISTRATOR,
    ("POST", "/swarm-agent/v1/page-tokens"): ADMINISTRATOR,
    ("DELETE", "/swarm-agent/v1/page-tokens/{id}"): ADMINISTRATOR,
    ("POST", "/swarm-agent/v1/ports/{id}"): ADMINISTRATOR,
    ("POST", "/swarm-agent/v1/preview-setups/{id}"): ADMINISTRATOR,
    ("DELETE", "/swarm-agent/v1/preview-setups/{id}"): ADMINISTRATOR,
    ("POST", "/swarm-agent/v1/preview-setups/{id}/login"): ADMINISTRATOR,
    ("GET", "/swarm-agent/v1/quorum"): ADMINISTRATOR,
    ("POST", "/swarm-agent/v1/quorum"): ADMINISTRATOR,
    ("POST", "/swarm-agent/v1/quorum/survey"): ADMINISTRATOR,
    ("DELETE", "/swarm-agent/v1/quorum"): ADMINISTRATOR,
    ("POST", "/swarm-agent/v1/rebalance"): ADMINISTRATOR,
    ("GET", "/swarm-agent/v1/handover/{id}"): ADMINISTRATOR,
    ("GET", "/swarm-agent/v1/reboot"): ADMINISTRATOR,
    ("GET", "/swarm-agent/v1/recovery/{id}"): ADMINISTRATOR,
    ("POST", "/swarm-agent/v1/restore"): ADMINISTRATOR,
    ("POST", "/swarm-agent/v1/routes/{id}/renew"): ADMINISTRATOR,
    ("GET", "/swarm-agent/v1/samples"): ADMINISTRATOR,
    ("POST", "/swarm-agent/v1/services/{id}/pause"): ADMINISTRATOR,
    ("POST", "/swarm-agent/v1/services/{id}/continue"): ADMINISTRATOR,
    ("POST", "/swarm-agent/v1/snapshot"): ADMINISTRATOR,
    ("POST", "/swarm-agent/v1/stacks/{id}/backups/restore"): ADMINISTRATOR,
    ("POST", "/swarm-agent/v1/state-backups"): ADMINISTRATOR,
    ("GET", "/swarm-agent/v1/unprotected-data"): ADMINISTRATOR,
    ("GET", "/swarm-agent/v1/traffic/{id}"): ADMINISTRATOR,
    ("GET", "/swarm-agent/v1/ui/{path}"): ADMINISTRATOR,
    ("POST", "/swarm-agent/v1/volumes/{id}/restore"): ADMINISTRATOR,
    ("DELETE", "/swarm-agent/v1/volumes/{id}"): ADMINISTRATOR,
    ("POST", "/swarm-agent/v1/volumes/{id}/move"): ADMINISTRATOR,
    ("DELETE", "/swarm-agent/v1/volumes/{id}/move"): ADMINISTRATOR,
}

_PLAIN_PATH = re.compile(r"(/(?!\.\.?(/|$))[^/?#%\\\s]+)+")
_PLACEHOLDERS = {"{id}": "(?P<term>[^/]+)", "{node}": "[^/]+", "{path}": "(?P<term>.+)"}


@cache
def _pattern(path: str) -> re.Pattern[str]:
    return re.compile("/".join(_PLACEHOLDERS.get(part, re.escape(part)) for part in path.split("/")))


def find(method: str, path: str) -> tuple[Call, str] | None:
    """The listed call of a request, and the search term in its path. A call without placeholders comes first."""
    if (method, path) in NEEDS and "{" not in path:
        return (method, path), ""
    for call in NEEDS:
        if call[0] == method and (found := _pattern(call[1]).fullmatch(path)):
            return call, found.groupdict().get("term", "")
    return None


def require(key: AccessKey, method: str, path: str) -> tuple[Call, str]:
    """Like `find`, for a call that the key may make. `path` is decoded. Raises Forbidden, and BadRequest for a path
    that another program could read as a different one."""
    if not (path.isprintable() and _PLAIN_PATH.fullmatch(path)):
        raise BadRequest(f"the path {path[:200]!r} has an empty part, dots, or a character that is not allowed")
    found = find(method, path)
    if found is None or NEEDS[found[0]] is ADMINISTRATOR:
        raise administrators_only(key, f"{method} {path[:200]}")
    if key.grant.role not in NEEDS[found[0]].value:
        raise Forbidden(
            f"this request needs the role deploy, but the access key {key.name} has the role {key.grant.role}"
        )
    return found


def administrators_only(key: AccessKey, what: str) -> Forbidden:
    """The refusal of something that no role allows."""
    return Forbidden(f"{what} is for administrators only; the access key {key.name} has the role {key.grant.role}")


def require_stack(key: AccessKey, stack: str) -> None:
    """Raises Forbidden."""
    if stack not in key.grant.stacks:
        raise Forbidden(f"the access key {key.name} is for stack {', '.join(key.grant.stacks)}, not for {stack}")

"""Privileges: what a spec needs beyond its own containers and its own stack. A grant allows one as KIND=VALUE.

Values are compared exactly. In particular, a folder does not cover the paths below it: a container could put a link
there, and then mount the link.
"""

from __future__ import annotations

import re
from collections.abc import Collection
from dataclasses import dataclass, field

from swarm_agent.model.errors import InvalidArgument
from swarm_client.rules.grants import NO_GRANT, NO_KEY, RENAME_VOLUME, advise_grant

from .advice import find_advice

NEVER = ""
"""The kind of a privilege that no grant allows."""
BY_ADMINISTRATOR = "by administrator"
"""The same, but a stack keeps it once an administrator has deployed it. Its cause includes the remedy."""

KINDS = {
    "bind": "/srv/media",
    "bind-ro": "/srv/media",
    "propagation": "rslave",
    "subpath": "shop_data",
    "device": "/dev/dri",
    "gpus": "all",
    "resource": "gpu",
    "runtime": "nvidia",
    "privileged": "true",
    "namespace": "pid",
    "capability": "NET_ADMIN",
    "security": "seccomp:unconfined",
    "sysctl": "net.ipv4.ip_forward",
    "ulimit": "memlock",
    "oom-score": "-500",
    "log-driver": "journald",
    "volume-driver": "local?device=:/export&o=addr=10.0.0.9&type=nfs",
    "network-option": "com.docker.network.driver.mtu",
    "dns": "127.0.0.1",
    "subnet": "172.28.0.0/24",
    "attachable": "shop_default",
    "port": "25/tcp",
    "host": "shop.example.com",
    "network": "proxy",
    "alias": "proxy/web",
    "volume": "uploads",
    "volume-ro": "uploads",
    "secret": "wildcard_key",
    "config": "ca_bundle",
    "service": "login_web",
    "image": "swarm-build/blog",
    "registry": "ghcr.io",
    "name": "proxy",
    "label": "com.docker.example",
    "backup-repository": "/mnt/backups",
    "retention": "shop_data",
}
"""Each kind, with an example of its values."""

_FORMS = {
    "bind": "/.*",
    "bind-ro": "/.*",
    "device": "/.*",
    "privileged": "true",
    "namespace": "pid|ipc",
    "capability": "[A-Z_]+",
    "alias": "[^/]+/.+",
    "oom-score": "-[0-9]+",
    "port": "[1-9][0-9]{0,4}/(tcp|udp|sctp)",
}
_NAMED_KINDS = (
    "volume",
    "volume-ro",
    "subpath",
    "retention",
    "network",
    "attachable",
    "secret",
    "config",
    "service",
    "name",
    "image",
    "registry",
)
_LONGEST = 1000  # characters

_ROOT_KINDS = ("bind", "subpath", "propagation", "device", "privileged", "namespace", "runtime", "security")
_ROOT_CAPABILITY = re.compile(r"ALL|BPF|DAC_READ_SEARCH|MAC_.*|SYS_(ADMIN|BOOT|MODULE|PTRACE|RAWIO)")
_NETWORK_FILES = re.compile(r"local\?device=[^&]*&o=(?![^&]*bind)[^&]*&type=(nfs4?|cifs|tmpfs)")
_HARMLESS_FILES = re.compile(r"/etc/(localtime|timezone|ssl/certs)|/usr/share/zoneinfo")
_SYSTEM_FOLDERS = re.compile(r"/|/(dev|etc|home|proc|root|run|sys|var)(/.*)?|.*\.sock")


@dataclass(frozen=True, slots=True)
class Privilege:
    """A stack keeps a privilege only with the same `extent`. A grant allows it with any."""

    kind: str
    value: str
    cause: str = field(compare=False)  # a whole sentence
    extent: str = ""
    may_stay: bool = field(default=True, compare=False, kw_only=True)  # False: it always needs the grant
    is_name_clash: bool = field(default=False, compare=False, kw_only=True)  # the refusal advises no grant
    owner: str = field(default="", compare=False)  # the stack that has the thing; a key of that stack needs no grant
    part: str = field(default="", compare=False)  # the field of the spec, as in ClusterError, or a label

    def is_among(self, held: Collection[Privilege]) -> bool:
        return any(Privilege(kind, self.value, "", self.extent) in held for kind in self._covering_kinds)

    def is_allowed_by(self, allow: Collection[str]) -> bool:
        return any(f"{kind}={self.value}" in allow for kind in self._covering_kinds)

    @property
    def _covering_kinds(self) -> set[str]:
        return {self.kind, self.kind.removesuffix("-ro")} - {NEVER}

    @property
    def title(self) -> str:
        return self.value if self.kind == BY_ADMINISTRATOR else f"{self.kind}={self.value}"

    @property
    def grant(self) -> str:
        """Return the KIND=VALUE that would allow it, or ""."""
        return "" if self.is_name_clash or self.kind in (NEVER, BY_ADMINISTRATOR) else self.title

    @property
    def refusal(self) -> str:
        if self.is_name_clash:
            return f"{self.cause}. {RENAME_VOLUME}"
        if self.kind == NEVER:
            return f"{self.cause}. {NO_KEY}"
        if self.kind == BY_ADMINISTRATOR:
            return f"{self.cause}. {NO_GRANT}"
        entry = f"{self.kind}={self.value}"
        risk = ", which amounts to root on the hosts" if is_root(entry) else ""
        return f"{self.cause}. {find_advice(entry).remedy}. {advise_grant(entry)}{risk}"


def never(cause: str) -> Privilege:
    return Privilege(NEVER, cause, cause)


def plain_path(path: str) -> str:
    """Without repeated and final slashes. `..` stays, because links decide what it means."""
    return re.sub("/+", "/", path).rstrip("/") or "/"


def plain_capability(name: str) -> str:
    return name.upper().removeprefix("CAP_")


def parse_allow(text: str) -> str:
    """An entry of a grant, in the form that refusals name. Raises InvalidArgument."""
    kind, _, value = text.partition("=")
    if kind not in KINDS:
        raise InvalidArgument(f"cannot allow {text!r:.100}: write KIND=VALUE with one of {', '.join(sorted(KINDS))}")
    if kind in ("bind", "bind-ro", "device", "backup-repository") and value.startswith("/"):
        value = plain_path(value)
    elif kind == "capability":
        value = plain_capability(value)
    elif kind in ("host", "alias"):
        value = value.lower()
    elif kind == "port" and "/" not in value:
        value += "/tcp"
    if len(value) > _LONGEST or not value.isprintable() or not re.fullmatch(_FORMS.get(kind, ".+"), value):
        raise InvalidArgument(f"cannot allow {text!r:.100}: write e.g. {kind}={KINDS[kind]}")
    if kind.startswith("bind") and value.endswith((":ro", ":rw")):
        raise InvalidArgument(f"cannot allow {text!r:.100}: write bind-ro=PATH to read, or bind=PATH to write too")
    return f"{kind}={value}"


def check_new_allow(entry: str) -> None:
    """Raise InvalidArgument for a list or a pattern, which would match nothing. A stored key may have such entries."""
    kind, _, value = entry.partition("=")
    if kind not in _NAMED_KINDS:
        return
    if "*" in value:
        raise InvalidArgument(f"cannot allow {entry!r:.100}: wildcards do not work here; write the exact name")
    # A volume plugin may take options in the name, as in size=3,name=data.
    if "," in (value.partition("=")[0] if kind.startswith("volume") else value):
        raise InvalidArgument(
            f"cannot allow {entry!r:.100}: a name must not contain a comma; allow each KIND=VALUE separately"
        )


def is_root(entry: str) -> bool:
    """Whether a container with this privilege must be expected to become root on its host."""
    kind, _, value = entry.partition("=")
    if kind == "bind-ro":  # a socket works on a read-only mount, and these folders have sockets or keys
        return bool(_SYSTEM_FOLDERS.fullmatch(value)) and not _HARMLESS_FILES.fullmatch(value)
    if kind == "capability":
        return bool(_ROOT_CAPABILITY.fullmatch(value))
    if kind == "volume-driver":
        return not _NETWORK_FILES.fullmatch(value)
    return kind in _ROOT_KINDS or entry == "network=host"

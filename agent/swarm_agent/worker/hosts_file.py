"""Plans the /etc/hosts of a Compose task with several networks. Pure.

The engine gives the host name one line for each network, in an order that changes with each start. A server that
listens on its host name would take any of them. This file has only the address of the default route, at which
published ports arrive too.
"""

from __future__ import annotations

from collections.abc import Sequence

from swarm_agent.model.network.addresses import ip_of
from swarm_agent.model.objects import NetworkAttachment, Task
from swarm_agent.model.service.extensions import domain_name, follows_compose
from swarm_agent.model.specs import ContainerSpec
from swarm_client.rules.folders import clean_path

from .files import PlannedFile

TARGET = "/etc/hosts"
HOST_GATEWAY = "host-gateway"
_USUAL = (
    *("127.0.0.1\tlocalhost", "::1\tlocalhost ip6-localhost ip6-loopback"),
    *("fe00::\tip6-localnet", "ff00::\tip6-mcastprefix", "ff02::1\tip6-allnodes", "ff02::2\tip6-allrouters"),
)


def plan_hosts_file(task: Task, spec: ContainerSpec, files: Sequence[PlannedFile]) -> list[PlannedFile]:
    """Return the file if the task needs one. It is empty until the container has its host name."""
    targets = [*(mount.target for mount in spec.mounts), *(file.target for file in files)]
    has_choice = len([it for it in task.networks_attachments if it.addresses]) > 1
    if not has_choice or not follows_compose(task.service_labels) or TARGET in map(clean_path, targets):
        return []
    return [PlannedFile(TARGET, b"", uid=0, gid=0, mode=0o644, read_only=spec.read_only)]


def format_hosts(task: Task, spec: ContainerSpec, hostname: str, gateway: str) -> str:
    """Return the file's text. `gateway` is the address that `host-gateway` stands for."""
    extra = (entry.split() for entry in spec.hosts)
    lines = [f"{gateway if address == HOST_GATEWAY else address}\t{' '.join(names)}" for address, *names in extra]
    full = ".".join(filter(None, (hostname, domain_name(task.service_labels))))
    names = " ".join(dict.fromkeys((full, full.partition(".")[0])))
    main = min((it for it in task.networks_attachments if it.addresses), key=_rank_network)
    return "\n".join([*_USUAL, *lines, *(f"{ip_of(address)}\t{names}" for address in main.addresses), ""])


def _rank_network(attachment: NetworkAttachment) -> tuple[bool, bool, bool, str]:
    """Apart from ingress, this is how the engine chooses the default route."""
    spec = attachment.network.spec
    return spec.ingress, spec.internal, not spec.ipv6_enabled, spec.name

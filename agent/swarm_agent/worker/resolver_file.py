"""Plans the /etc/resolv.conf of a task whose engine may not forward its DNS queries. Pure.

The first fix of CVE-2024-29018 stops the engine's resolver from forwarding for a container that is only on internal
networks. Debian's 20.10 has that fix, and its version does not show it. The agent rewrites the engine's file only after
the start, which is too late for a migration's first lookup. So such a task gets the file as a mount.
So does a task with the option `ndots`, for which no engine forwards the names of services.

Entrypoints write to the file. So it is on the engine's disk, like the engine's own file, and not on the secrets' tmpfs.
"""

from __future__ import annotations

from collections.abc import Sequence

from swarm_agent.model.objects import Task
from swarm_agent.model.specs import ContainerSpec, DNSConfig
from swarm_agent.system.resolvers import MARK, direct_servers, sets_ndots
from swarm_client.rules.folders import clean_path

from .files import PlannedFile

TARGET = "/etc/resolv.conf"
FOLDER = "swarm-resolvers"  # in the engine's data root
FORWARDING_API = (1, 45)  # engine 26, which forwards to servers on the container's own networks


def needs_resolver_file(task: Task, api_version: tuple[int, int], default_options: Sequence[str] = ()) -> bool:
    """Return whether the task is only on cluster networks, and its engine may not forward their names."""
    networks = [attachment.network for attachment in task.networks_attachments]
    if not networks or not all(network.is_overlay for network in networks):
        return False
    is_shut_in = all(network.spec.internal for network in networks)
    dns = task.spec.container.dns_config or DNSConfig()
    return sets_ndots(dns.options or default_options) or (is_shut_in and api_version < FORWARDING_API)


def plan_resolver_file(
    spec: ContainerSpec,
    files: Sequence[PlannedFile],
    servers: Sequence[str],
    default_search: Sequence[str] = (),
    default_options: Sequence[str] = (),
) -> list[PlannedFile]:
    """Return the file that names the first of the cluster's `servers`; none if the service brings its own file."""
    targets = [*(mount.target for mount in spec.mounts), *(file.target for file in files)]
    if not servers or TARGET in map(clean_path, targets):
        return []
    dns = spec.dns_config or DNSConfig()
    search = [domain for domain in dns.search or default_search if domain != "."]  # "." asks for none
    options = dns.options or default_options
    lines = [" ".join(["search", *search])] if search else []
    lines.append(" ".join(["options", *options, *([] if sets_ndots(options) else ["ndots:0"])]))  # as the engine does
    lines += [MARK, *(f"nameserver {server}" for server in direct_servers(servers, options)), ""]
    return [PlannedFile(TARGET, "\n".join(lines).encode(), uid=0, gid=0, mode=0o644, read_only=spec.read_only)]

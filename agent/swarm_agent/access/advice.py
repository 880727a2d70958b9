"""For each kind of privilege: how a project can do without it, and what a grant of it exposes."""

from __future__ import annotations

from typing import NamedTuple


class GrantAdvice(NamedTuple):
    """`remedy` is a sentence for the key's user. `exposure` follows "the key can", and `{}` stands for the value."""

    remedy: str
    exposure: str


_OWN_FILES = "Use a named volume or a path inside the project"
_OWN_VOLUME = (
    "To get a volume of this stack, remove its `name` and `external`, or rename it. A borrowed volume needs "
    "`external: true` and a grant"
)
_OWN_CONTENT = "Remove `external` and `name`, and give the content in the project"

ADVICE = {
    "bind": GrantAdvice(_OWN_FILES, "read, change and delete everything in {} on every host"),
    "bind-ro": GrantAdvice(_OWN_FILES, "read everything in {} on every host, and use the sockets there"),
    "propagation": GrantAdvice("Remove `propagation`", "share mounts with the host in the mode {}"),
    "subpath": GrantAdvice("Mount the whole volume", "reach the host's files through a link in volume {}"),
    "device": GrantAdvice("Remove it from `devices`", "read and write the device {} of every host"),
    "gpus": GrantAdvice("Remove `gpus`", "use the hosts' GPUs, also while other stacks do"),
    "resource": GrantAdvice("Remove the reservation", "reserve all of the resource {}"),
    "runtime": GrantAdvice("Remove `runtime`", "use all that the runtime {} offers to a container"),
    "privileged": GrantAdvice("Remove `privileged`", "use all devices and capabilities of every host"),
    "namespace": GrantAdvice("Remove that setting", "reach the host's processes through its {} namespace"),
    "capability": GrantAdvice("Remove it from `cap_add`", "give its containers the kernel capability {}"),
    "security": GrantAdvice("Remove it from `security_opt`", "weaken the confinement of its containers with {}"),
    "sysctl": GrantAdvice("Remove it from `sysctls`", "set the kernel parameter {} to any value"),
    "ulimit": GrantAdvice("Remove it from `ulimits`", "raise the limit {} at the cost of a host's other processes"),
    "oom-score": GrantAdvice(
        "Remove `oom_score_adj`", "make the kernel kill other stacks' processes first when memory runs out"
    ),
    "log-driver": GrantAdvice("Remove `logging`", "make the hosts' engines send any text through that log driver"),
    "volume-driver": GrantAdvice(
        "Remove `driver` and `driver_opts`", "read, change and delete all data that these options give access to"
    ),
    "network-option": GrantAdvice("Remove it from `driver_opts`", "set the network option {} to any value"),
    "dns": GrantAdvice("Remove it from `dns`", "query the DNS server at {} on every host"),
    "subnet": GrantAdvice("Remove `ipam`", "hide the real machines in {} from the hosts and all their tasks"),
    "attachable": GrantAdvice("Remove `attachable`", "open network {} to plain containers on every host"),
    "port": GrantAdvice(
        "Choose another port, 1024 or higher, or use a route", "take the traffic to port {} from whatever listens there"
    ),
    "host": GrantAdvice("Choose another name", "answer requests for {}, and read their cookies"),
    "network": GrantAdvice(
        "To get a network of this stack, remove its `name` and `external`, or rename it",
        "connect to every port of every task on network {}",
    ),
    "alias": GrantAdvice(
        "Rename the service or the alias, or remove the network's `name` and `external`",
        "receive a share of the requests that are meant for another stack's service at {}",
    ),
    "volume": GrantAdvice(_OWN_VOLUME, "read, change and delete all files in volume {}"),
    "volume-ro": GrantAdvice(_OWN_VOLUME, "read all files in volume {}"),
    "secret": GrantAdvice(_OWN_CONTENT, "read the value of secret {}"),
    "config": GrantAdvice(_OWN_CONTENT, "read the content of config {}"),
    "service": GrantAdvice(
        "Name a service of this stack", "wait for service {}, send it login checks, and read its answers"
    ),
    "image": GrantAdvice("Build the image in this project", "read all files of the cluster's images of {}"),
    "registry": GrantAdvice("Log in to that registry", "send the stored registry logins of its services to {}"),
    "name": GrantAdvice(
        "Remove `name`, or choose another name",
        "take the name {}, so that others who use that name get this stack's object",
    ),
    "label": GrantAdvice("Remove the label", "set the label {}, on which other tools may act"),
    "backup-repository": GrantAdvice(
        "Use the repository `cluster`, or another one of your own", "make the agents write to {} as root"
    ),
    "retention": GrantAdvice("Keep the current retention", "delete backups of volume {} by a shorter retention"),
}
_OF_ENGINES = {
    "network=host": GrantAdvice("Remove `network_mode`", "listen on all ports of a host, and reach its loopback"),
    "network=bridge": GrantAdvice("Remove `network_mode`", "connect to the containers on each host's default bridge"),
}


def find_advice(entry: str) -> GrantAdvice:
    """Return the advice for a KIND=VALUE."""
    return _OF_ENGINES.get(entry) or ADVICE[entry.partition("=")[0]]


def describe_exposure(entry: str) -> str:
    """Return a sentence that says what a grant of this KIND=VALUE lets a key do."""
    return f"with {entry}, the key can {find_advice(entry).exposure.format(entry.partition('=')[2])}"

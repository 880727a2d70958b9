"""Names the stacks, hosts and volumes of previews. Clients and managers must agree on these names."""

from __future__ import annotations

import hashlib
import re
import unicodedata

SEPARATOR = "--"
"""Between the project and the branch in a preview's stack. Neither part contains it."""
SET_SUFFIX = "-previews"
ROBOTS = "x-robots-tag", "noindex, nofollow"
OOM_SCORE = 1000  # the highest: without memory, the kernel kills previews first
HOST_LABEL = re.compile(r"swarm\.http\.(routes\.[^.]+\.)?host")

_UNWANTED = ("swarm.backup.", "swarm.publish.", "swarm.http.certificate", "swarm.http.send_proxy")
_PLAIN = re.compile(r"[a-z0-9]+(-[a-z0-9]+)*")
_HASHED = re.compile(r"(.*-)?[0-9a-f]{8}")


def name_set(project: str) -> str:
    """Return the name that stands for all previews of a project, in access keys and for stored variables."""
    return project + SET_SUFFIX


def shorten_branch(project: str, branch: str) -> str:
    """Return a branch as a DNS label that leaves room for the names of services. If that changes it, it gets a hash."""
    longest = max(10, min(24, 32 - len(project)))
    if _PLAIN.fullmatch(branch) and len(branch) <= longest and not _HASHED.fullmatch(branch):
        return branch
    digest = hashlib.sha256(unicodedata.normalize("NFC", branch).encode(errors="replace")).hexdigest()[:8]
    letters = unicodedata.normalize("NFKD", branch.casefold()).encode("ascii", "ignore").decode()
    words = "-".join(re.findall("[a-z0-9]+", letters))[: longest - 9].strip("-")
    return f"{words}-{digest}".lstrip("-")


def name_stack(project: str, branch: str) -> str:
    """Return the stack of a branch's preview."""
    return project + SEPARATOR + shorten_branch(project, branch)


def read_stack(name: str) -> str:
    """Return the preview's stack that an object's name would belong to, or ""."""
    found = re.match(rf"[a-z0-9_-]+?{SEPARATOR}[a-z0-9-]*", name.lower())
    return found[0] if found else ""


def rename_volume(name: str, seed: str, stack: str) -> str:
    """Return a preview's name for a volume of the seed, or for a fixed name in the project's files."""
    project = seed or stack
    in_seed = name.replace(stack, project)  # a fixed name may have ${COMPOSE_PROJECT_NAME} at any place
    has_prefix = in_seed.startswith((f"{project}_", f"{project}."))
    return stack + in_seed.removeprefix(project) if has_prefix else f"{stack}_{in_seed}"


def is_within(host: str, domain: str) -> bool:
    """Return whether a host name is the domain or lies below it."""
    return f".{host}".endswith(f".{domain}")


def is_wanted_label(label: str) -> bool:
    """Return whether a preview may have a label. In one of its own, Traefik would find production's host name."""
    return label.startswith(("swarm.", "com.docker.stack.")) and not label.startswith(_UNWANTED)

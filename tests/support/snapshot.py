"""The snapshot: an image of a lab host that has the engine, the agent of this checkout and the tiny images.

site.yml installs one host, and the machine's engine commits that host's disk. The tag has a hash of everything that the
installation reads, so an edit of the product makes a new snapshot, and an edit of a test or a page does not.
"""

from __future__ import annotations

import hashlib
from pathlib import Path

from ansible_collections.swarm.lab.plugins.module_utils.engine import docker, docker_attempt
from ansible_collections.swarm.lab.plugins.module_utils.identity import container_name

from tests.support import quick_restic
from tests.support.checked_out import files_digest
from tests.support.labkit import Lab
from tests.support.playbooks import play

REPOSITORY = "swarmlab/snapshot"
SOURCES = (
    *("agent", "client/swarm_cli", "collections/swarm/cluster", "playbooks", "roles", "site.yml", "ansible.cfg"),
    *("tests/support/images", "tests/support/tiny.py", "tests/support/quick_restic.py", "tests/support/snapshot.py"),
)
# A commit leaves volumes out. The engine fills a new volume from the image's folder, so their files are copied there.
SEAL = """set -e
systemctl stop swarm-agent.socket swarm-agent docker.socket docker containerd
rm -rf /var/lib/swarm-agent/* /var/lib/docker/engine-id /var/lib/docker/network /var/lib/containerd/*introspection*
rm -rf /etc/ssh/ssh_host_* /root/.ssh /root/.ansible /var/log/journal/* /var/lib/systemd/random-seed
: > /etc/machine-id
mount --bind / /mnt
for folder in /var/lib/docker /var/lib/containerd; do cp --archive --one-file-system $folder/. /mnt$folder; done
umount /mnt
"""


def tag_of(root: Path, image: str, store: str) -> str:
    """Return the tag of the snapshot of a host of this image and image store, for the sources as they are now."""
    inputs = hashlib.sha256(f"{image} {files_digest(*SOURCES)}".encode()).hexdigest()[:12]
    return f"{_name(root)}:{image.partition(':')[2].partition('-')[0]}-{store}-{inputs}"


def exists(tag: str) -> bool:
    return docker_attempt("image", "inspect", "--format", "{{.Id}}", tag).returncode == 0


def take(lab: Lab, tag: str) -> None:
    """Install the only host of a new lab, and save it under this tag. The host is useless afterwards."""
    [host] = lab
    play("site.yml", "--skip-tags", "cluster")
    lab.images()
    quick_restic.lower_limits(Path(*host.socket().parts[:4], "usr/bin/restic"))  # below /proc/PID/root
    host.exec(SEAL, timeout=300)
    outdated = docker("images", "--format", "{{.Repository}}:{{.Tag}}", f"{tag.rpartition('-')[0]}-*").split()
    docker("commit", container_name(lab.home.identity, host.name), tag, timeout=300)
    for old in outdated:
        docker_attempt("image", "rm", old)  # it stays if a host uses it


def _name(root: Path) -> str:
    """Each checkout has its own snapshots, so that it removes none that another one is about to use."""
    return f"{REPOSITORY}-{hashlib.sha256(str(root).encode()).hexdigest()[:8]}"

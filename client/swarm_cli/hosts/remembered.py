"""`swarm cluster use`, `add` and `forget`. They change only files of this machine."""

from __future__ import annotations

import tempfile
from pathlib import Path

from swarm_cli.output import Output
from swarm_client.api.errors import ClientError
from swarm_client.transport import clusters
from swarm_client.transport.target import find_target

from .operation import locked, operate


def use(name: str, output: Output) -> None:
    """Choose the cluster that commands act on, unless an option, a variable or a Docker context names another."""
    clusters.find_cluster(name)
    clusters.set_current_cluster(name)
    output.line(f"The current cluster is now {name}.")
    try:
        target = find_target(None, None, None)
    except ClientError as error:
        output.warn([str(error)])
        return
    if not target.cluster:
        other = f"SWARM_HOST, DOCKER_HOST or the Docker context selects {target.endpoints[0].url}"
        output.warn([f"{other}, so commands act on that address unless you add --cluster {name}"])
    elif target.cluster.name != name:
        selection = f"SWARM_CLUSTER selects {target.cluster.name}"
        output.warn([f"{selection}, so commands act on that cluster until you unset the variable"])


def add(name: str, file: str, output: Output) -> None:
    """Remember a cluster that was set up with the playbooks or on another machine, and make it the current one.

    No host changes. The inventory stays where it is, and `swarm host add` and `swarm host rm` edit it there.
    """
    cluster, path = clusters.load_cluster(name), Path(file).resolve()
    if not path.is_file():
        raise ClientError(f"{file} is not a file")
    if cluster.inventory.exists() and not cluster.inventory.samefile(path):
        raise ClientError(f"there is already a cluster {name}; choose another name, or use `swarm cluster forget`")
    with operate(cluster, output, f"reading {path}") as operation:
        servers = operation.servers(path)
        if not cluster.inventory.exists():
            cluster.inventory.unlink(missing_ok=True)  # a link to a file that has moved
            cluster.inventory.symlink_to(path)
        operation.remember(servers)
    use(name, output)


def forget(name: str, output: Output) -> None:
    """Forget a cluster on this machine. It keeps running, and its inventory is kept in another folder."""
    cluster = clusters.load_cluster(name)
    if name not in clusters.list_names():
        raise ClientError(f"there is no cluster {name}; `swarm cluster ls` lists them")
    with locked(cluster):
        if clusters.read_current_name() == name:
            clusters.set_current_cluster("")
        archive = tempfile.mkdtemp(prefix=f"forgotten-{name}-", dir=clusters.find_config_folder())
        kept = cluster.inventory.parent.replace(archive)
    output.line(f"Forgot the cluster {name}. Its inventory is {(kept / cluster.inventory.name).resolve()}")

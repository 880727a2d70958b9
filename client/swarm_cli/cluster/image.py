"""`swarm image`: show which hosts have an image, and distribute images in advance.

    swarm image ls                     all images of all hosts
    swarm image ls app:1               this image on each host, or why it is missing
    swarm image copies                 the needed images that no registry has, and the hosts that keep them
    swarm image push app:1             send it to all hosts now, before a service needs it
    swarm image push app:1 host2       only to this host
    swarm image push app:1 --from host3    use a worker's image; hosts trust a worker's image only with --from
    swarm image sharing on|off         enable or disable image sharing between hosts

Services need none of this: a host that lacks the image of a task gets it from other hosts.
"""

from __future__ import annotations

from rich.console import Console

from swarm_agent.model.image.images import SHARING
from swarm_cli.table import TextTable
from swarm_cli.verbs import Commands, add_group, add_json, add_verb
from swarm_client.api.client import Client
from swarm_client.api.errors import ClientError
from swarm_client.api.polling import FOREVER
from swarm_client.api.schema import HostImage, ImageSafety
from swarm_client.resources import image_copies
from swarm_client.resources.cluster import set_labels
from swarm_client.resources.volumes import read_feature_level
from swarm_client.rules import levels
from swarm_client.rules.words import format_count, format_size

ID = 12  # characters of an image's id that are shown


def add_commands(commands: Commands) -> None:
    actions = add_group(commands, "image", "show and distribute images", __doc__)
    parser = add_verb(actions, "ls", ls, "list the images of all hosts")
    add_json(parser)
    parser.add_argument("image", metavar="IMAGE", nargs="?", default="", help="show only this image, for each host")
    parser = add_verb(actions, "copies", copies, "show which hosts keep the images that no registry has")
    add_json(parser)
    parser.add_argument("--without", metavar="NODE", default="", help="fail if only this host has a service's image")
    parser.add_argument(
        "--wait", metavar="SECONDS", type=int, default=0, help="maximum time to wait for copies in progress"
    )
    parser = add_verb(actions, "push", push, "send an image to hosts")
    parser.add_argument("image", metavar="IMAGE", help="an image on a manager, or on the --from node")
    parser.add_argument("nodes", metavar="NODE", nargs="*", help="names or ids (default: all hosts)")
    parser.add_argument("--from", dest="source", metavar="NODE", default="", help="source node (default: a manager)")
    parser = add_verb(actions, "sharing", sharing, "turn image sharing between hosts on or off")
    parser.add_argument("state", choices=("on", "off"))


def sharing(client: Client, console: Console, state: str) -> None:
    set_labels(client, {SHARING: "off" if state == "off" else ""})
    console.print(f"image sharing is {state}")


def ls(client: Client, console: Console, image: str, as_json: bool) -> None:
    found = image_copies.list_image_hosts(client, image)
    if as_json:
        console.print_json(data=found)
    else:
        console.print(hosts(found) if image else images(found))


def copies(client: Client, console: Console, as_json: bool, without: str, wait: int) -> None:
    """List the images that services and kept deployments need and that no registry has. Two hosts keep a spare
    copy of each image outside Docker Engine, where a prune cannot delete it."""
    if read_feature_level(client) < levels.IMAGE_COPIES:
        console.print(
            "[]" if as_json else "The cluster keeps no spare copies of images until all its hosts are upgraded."
        )
        return
    found = image_copies.await_copies(client, wait, without=without)
    if as_json:
        console.print_json(data=found)
    else:
        console.print(spares(found))
    for one in found if without else ():
        if one["Services"] and not one["Hosts"] and one["State"] != "checking":
            services = ", ".join(one["Services"])
            raise ClientError(f"only this host has {one['Reference']}, which {services} needs: {one['Reason']}")


def spares(found: list[ImageSafety]) -> TextTable:
    table = TextTable("IMAGE", "IMAGE ID", "NEEDED BY", "SPARES", "STATE")
    for one in found:
        name, _, digest = one["Reference"].partition("@")
        users = ", ".join(one["Services"]) or "a rollback"
        state = ": ".join(filter(None, (one["State"], one["Reason"])))
        table.add_row(name, short(digest), users, ", ".join(one["Spares"]), state)
    return table


def hosts(found: list[HostImage]) -> TextTable:
    """A table of one image's state on each host."""
    table = TextTable("HOST", "IMAGE ID", "SIZE", "STATE")
    for one in found:
        state = one.get("Error") or "present"
        if one.get("Spare"):
            state = "present, with a spare" if one.get("ID") else "a spare"
        table.add_row(one["Hostname"], short(one.get("ID", "")), size(one["Size"]), state)
    return table


def images(found: list[HostImage]) -> TextTable:
    """All images with their hosts."""
    rows: dict[tuple[str, str], list[HostImage]] = {}
    for one in found:
        for tag in one["Tags"] or (["<none>"] if one.get("ID") else []):
            rows.setdefault((tag, one["ID"]), []).append(one)
    table = TextTable("IMAGE", "IMAGE ID", "SIZE", "HOSTS")
    for (tag, image), reports in sorted(rows.items()):
        amount = max(one["Size"] for one in reports)  # engines count the same image differently
        table.add_row(tag, short(image), size(amount), ", ".join(sorted(one["Hostname"] for one in reports)))
    for one in found:
        if one.get("Error"):
            table.add_row("", "", "", f"{one['Hostname']}: {one['Error']}")
    return table


def push(client: Client, console: Console, image: str, nodes: list[str], source: str) -> None:
    """Start the distribution and wait for all hosts to finish. The command fails if any host fails."""
    reported = {}
    for host, result in image_copies.push_image(client, image, source, nodes, FOREVER):
        reported[host] = result
        console.print(f"{host}: {'has it' if result == image_copies.DONE else result}")
    failed = sorted(host for host, result in reported.items() if result != image_copies.DONE)
    if failed:
        all_hosts = format_count(len(reported), "host")
        raise ClientError(f"{len(failed)} of {all_hosts} did not get {image}: {', '.join(failed)}")


def short(image: str) -> str:
    return image.removeprefix("sha256:")[:ID]


def size(amount: int) -> str:
    return format_size(amount) if amount else ""

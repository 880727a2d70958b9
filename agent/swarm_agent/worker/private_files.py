"""Gives a project's private files to the account that will read them.

Their owner on the user's machine means nothing in a container. An image with a user cannot change it, so that user is
the reader. An image that starts as root reads any file, but may switch to one of its accounts. If nothing shows
which one, root keeps the file.
"""

from __future__ import annotations

import asyncio
import re
from collections.abc import Mapping, Sequence

from swarm_agent.model.specs import ContainerSpec
from swarm_client.rules.programs import name_program

from .engine_calls import Engine
from .files import FileStore, PlannedFile, confinement
from .owners import Ids, ids_of, read_accounts

NOBODY = 65534
_OF_THE_SYSTEM = ("_apt", "Debian-exim", "guest", "messagebus", "ntp", "polkitd", "sshd", "tcpdump", "uuidd")
_PLACES_OF_ROOT = re.compile(r"/root/|/etc/(ssh/|sudoers|cron|logrotate|periodic/)|/var/spool/cron/(crontabs/)?root$")
_FIRST_OWN_UID = 100
_LOW_ACCOUNTS = ("postgres", "mysql")  # Alpine and Red Hat give them ids below 100
_OF_BASE_IMAGES = ("ubuntu", "node", "bun", "deno")
_SHORTEST_NAME = 4  # of a program whose account may have a longer name, as mongo has mongodb


def choose_reader(spec: ContainerSpec, user: str, env: Mapping[str, str], passwd: str, group: str) -> Ids:
    """Return the ids that must own a private file. `user` is the container's."""
    own = ids_of(user, passwd, group)
    if own[0] or _lacks_capability(spec, "SETUID"):
        return own
    if _lacks_capability(spec, "DAC_OVERRIDE"):  # root could not read another account's file
        return own
    for prefix in ("P", "USER_"):  # of images that take their account from variables
        uid, gid = (env.get(prefix + name, "") for name in ("UID", "GID"))
        if uid.isdecimal():
            return int(uid), int(gid if gid.isdecimal() else uid)
    accounts = {row[0]: ids_of(row[0], passwd, "") for row in (line.split(":") for line in passwd.splitlines())}
    added = [name for name, ids in accounts.items() if _is_added(name, ids[0])]
    if not added:
        return accounts.get("www-data") or accounts.get("nobody") or own
    namesakes = [name for name in added if _is_named_after_image(name, spec.image)]
    beyond_base = [name for name in added if name not in _OF_BASE_IMAGES]
    for candidates in (beyond_base or added, namesakes):
        if len(readers := {accounts[name] for name in candidates}) == 1:
            return readers.pop()
    return own


def _is_named_after_image(account: str, image: str) -> bool:
    words = re.split(r"[-_.]", name_program(image))
    return any(account == word or (len(word) >= _SHORTEST_NAME and account.startswith(word)) for word in words)


def is_for_root(target: str) -> bool:
    """Return whether a file is read before any switch of the account, by a program that may check its owner."""
    return _PLACES_OF_ROOT.match(target) is not None


def _is_added(name: str, uid: int) -> bool:
    """Return whether an account was added for the image's program."""
    is_of_the_system = name in _OF_THE_SYSTEM or name.startswith("systemd-") or uid == NOBODY
    return (uid >= _FIRST_OWN_UID or name in _LOW_ACCOUNTS) and not is_of_the_system


def _lacks_capability(spec: ContainerSpec, name: str) -> bool:
    added = {it.upper().removeprefix("CAP_") for it in spec.capability_add}
    dropped = {it.upper().removeprefix("CAP_") for it in spec.capability_drop}
    return not added & {name, "ALL"} and bool(dropped & {name, "ALL"})


async def hand_over(
    engine: Engine, container_id: str, spec: ContainerSpec, store: FileStore, task_id: str, files: Sequence[PlannedFile]
) -> None:
    """Set the owner of those written files that have none yet, before their container starts."""
    if not any(file.is_for_reader for file in files):
        return
    config, shift = (await engine.inspect(container_id)).config, confinement(await engine.info())
    env = dict(entry.partition("=")[::2] for entry in config.env or ())
    passwd, group = await read_accounts(engine, container_id)
    own, reader = ids_of(config.user, passwd, group), choose_reader(spec, config.user, env, passwd, group)
    readers = [own if is_for_root(file.target) else reader for file in files]
    owners = [(uid + shift.uid, gid + shift.gid) for uid, gid in readers]
    await asyncio.to_thread(store.give, task_id, files, owners)

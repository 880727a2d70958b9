# Copyright: swarm.cluster contributors
# GNU General Public License v3.0 or later (see https://www.gnu.org/licenses/gpl-3.0.txt)
# SPDX-License-Identifier: GPL-3.0-or-later
"""Manages docker CLI contexts: files in a user's home that give an endpoint a name."""

from __future__ import annotations

import contextlib
import hashlib
import json
import os
import pwd
import shutil

from ansible_collections.swarm.cluster.plugins.module_utils.files import write_atomically
from ansible_collections.swarm.cluster.plugins.module_utils.swarm_client.api.client import SOCKET

CONFIG = "~/.docker"
ENDPOINT = f"unix://{SOCKET}"
DESCRIPTION = "The cluster this host belongs to"


class Context:
    """A context of one user. `config` is the folder of the CLI's configuration."""

    def __init__(self, name, config):
        # The CLI names a context's folder by the hash of its name.
        self.name = name
        self.folder = os.path.join(config, "contexts", "meta", hashlib.sha256(name.encode()).hexdigest())
        self.path = os.path.join(self.folder, "meta.json")

    def wanted(self, endpoint=ENDPOINT, description=DESCRIPTION):
        """The content of the file for this endpoint."""
        return {
            "Name": self.name,
            "Metadata": {"Description": description},
            "Endpoints": {"docker": {"Host": endpoint, "SkipTLSVerify": False}},
        }

    def read(self):
        """Return the file's content, or None if it is missing or invalid."""
        try:
            with open(self.path) as file:
                return json.load(file)
        except (OSError, ValueError):
            return None

    def is_foreign(self) -> bool:
        """Return whether the user has made this context, for another endpoint."""
        content = self.read()
        if not content or (content.get("Metadata") or {}).get("Description") == DESCRIPTION:
            return False
        return bool(content.get("Endpoints", {}).get("docker", {}).get("Host") != ENDPOINT)

    def write(self, content):
        """Replace the file atomically. None removes the context."""
        if content is None:
            shutil.rmtree(self.folder)
            return
        write_atomically(self.path, json.dumps(content))


def users():
    """Return the user that runs the module and, under sudo, the user who logged in."""
    own = pwd.getpwuid(os.geteuid()).pw_name
    return list(dict.fromkeys([own, os.environ.get("SUDO_USER") or own]))


@contextlib.contextmanager
def acting_as(user):
    """Access and create files as this user. Yields the user's home directory."""
    entry, uid, gid = pwd.getpwnam(user), os.geteuid(), os.getegid()
    if entry.pw_uid == uid:
        yield os.path.expanduser("~")
        return
    os.setegid(entry.pw_gid)
    os.seteuid(entry.pw_uid)
    try:
        yield entry.pw_dir
    finally:
        os.seteuid(uid)
        os.setegid(gid)


def find_foreign(name: str) -> list[str]:
    """Return the `users` who have a context of their own under this name."""
    owners = []
    for user in users() if name else []:
        with acting_as(user) as home:
            if Context(name, os.path.join(home, ".docker")).is_foreign():
                owners.append(user)
    return owners


def ensure(name, present, check):
    """Create or remove the cluster's context for all `users`. Returns a sentence for each change."""
    actions = []
    for user in users() if name else []:
        with acting_as(user) as home:
            context = Context(name, os.path.join(home, ".docker"))
            before, after = context.read(), context.wanted() if present else None
            if before != after and not context.is_foreign():
                actions.append(f"{'created' if present else 'removed'} the Docker context {name} of {user}")
                if not check:
                    context.write(after)
    return actions

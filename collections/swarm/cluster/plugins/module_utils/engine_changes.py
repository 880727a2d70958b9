# Copyright: swarm.cluster contributors
# GNU General Public License v3.0 or later (see https://www.gnu.org/licenses/gpl-3.0.txt)
# SPDX-License-Identifier: GPL-3.0-or-later
"""Records the changes that swarm_engine makes to daemon.json, so that an uninstall can undo exactly these."""

from __future__ import annotations

import json
import os
import re
from pathlib import Path
from typing import Any

from . import engineconfig
from .files import write_atomically
from .hidden_diff import HIDDEN, hide_logins

Options = dict[str, Any]

HOLD_DATA = frozenset(
    ("data-root", "graph", "storage-driver", "storage-opts", "userns-remap", "features", "runtimes", "containerd",
     "containerd-namespace")
)  # fmt: skip
"""With another value of these options, the engine would not find or start its present volumes, images or containers."""
LOGGING = frozenset(("log-driver", "log-opts"))
"""The engine does not start with the options of another driver, so these are restored together or not at all."""
_SECRET = re.compile(r'[^\s"]@|token|passw|secret', re.IGNORECASE)  # a proxy's login, or a log driver's key


def hide_credentials(options: Options) -> Options:
    """Return the options without logins and tokens. A user cannot set no_log on a task of our playbooks."""
    return {
        key: hide_credentials(value) if isinstance(value, dict) else HIDDEN if _SECRET.search(key) else value
        for key, value in hide_logins(options).items()
    }


class EngineChanges:
    """The record beside the daemon.json at `config`. Creating it raises ValueError if the record is damaged.

    `changes` has [the owner's value, the module's value] of each option. None stands for an absent option.
    Two more entries let a run finish what a failed one has begun. `pending` has the options that the engine may not
    have loaded, with their values before the last write. `policies` has the restart policies to give back.
    """

    def __init__(self, config: str) -> None:
        self._config = Path(config).resolve()
        self.path = f"{config}.swarm-changes"
        record = engineconfig.read(self.path)
        self.changes: dict[str, list[Any]] = record.get("changes", {})
        present = self._config.read_text() if self._config.exists() else None
        self._original: str | None = record.get("original", present)
        self.pending: Options = record.get("pending", {})
        self.policies: dict[str, Any] = record.get("policies", {})
        for key, former in self.pending.items():
            if engineconfig.parse(present or "").get(key) == former:  # the write has failed
                self.changes[key][1] = former

    def save(self) -> None:
        """Write the record, or delete an empty one."""
        record = {
            "original": self._original,
            "changes": self.changes,
            "pending": self.pending,
            "policies": self.policies,
        }
        if self.changes or self.policies:
            write_atomically(self.path, json.dumps(record), 0o600)
        else:
            Path(self.path).unlink(missing_ok=True)

    def confirm(self) -> None:
        """Record that the engine has loaded its options."""
        if self.pending:
            self.pending = {}
            self.save()

    def find_leftovers(self, present: Options, wanted: Options) -> Options:
        """Return the owner's value of each option that still has the module's, although it is no longer wanted."""
        unwanted = self.changes.keys() - wanted.keys() - engineconfig.NEEDED.keys()
        return {
            key: owners
            for key, (owners, ours) in self.changes.items()
            if key in unwanted and owners != ours == present.get(key)
        }

    def find_displaced(self, present: Options, wanted: Options) -> list[str]:
        """Return the lists and mappings that would lose an entry which the module has not written."""
        displaced = []
        for key, value in wanted.items():
            if isinstance(value, (dict, list)) and isinstance(present.get(key), (dict, list)):
                ours = self.changes.get(key, [None, None])[1] or ()
                if any(entry not in [*value, *ours] for entry in present[key]):
                    displaced.append(key)
        return displaced

    def make_exact(self, present: Options, wanted: Options) -> Options:
        """Return `wanted` and the undoing of the leftovers, as far as an uninstall would undo them."""
        undone = self.plan_undo(present)
        return {key: undone.get(key) for key in self.find_leftovers(present, wanted)} | wanted

    def is_exposing(self, wanted: Options) -> bool:
        """Return whether these options have a secret, and every user can read daemon.json."""
        return bool(_SECRET.search(json.dumps(wanted)) and self._read_mode() & 0o004)

    def apply(self, before: Options, after: Options) -> None:
        """Record a change of the options, and then make it."""
        for key in engineconfig.changed_keys(before, after):
            is_ours = key in self.changes and self.changes[key][1] == before.get(key)
            owners = self.changes[key][0] if is_ours else before.get(key)
            self.changes[key] = [owners, after.get(key)]
            self.pending[key] = before.get(key)
        self.save()
        self.write(engineconfig.render(after))

    def plan_undo(self, present: Options) -> Options:
        """Return the options without the recorded changes. One that the owner has changed since stays."""
        expected = engineconfig.parse(self._original or "") | {key: pair[1] for key, pair in self.changes.items()}
        kept = HOLD_DATA.union(engineconfig.changed_keys(expected, present))
        if kept & LOGGING:
            kept |= LOGGING
        restored = {key: pair[0] for key, pair in self.changes.items() if key not in kept}
        return {key: value for key, value in {**present, **restored}.items() if value is not None}

    def finish_undo(self, options: Options) -> None:
        """Write the result of `plan_undo`, as the owner's own text if that says the same, and delete the record."""
        if options != engineconfig.parse(self._original or ""):
            self.write(engineconfig.render(options))
        elif self._original is None:
            self._config.unlink(missing_ok=True)
        else:
            self.write(self._original)
        Path(self.path).unlink(missing_ok=True)

    def write(self, text: str) -> None:
        """Replace daemon.json. It keeps its mode, but other users cannot read a secret."""
        allowed = 0o770 if _SECRET.search(text) else 0o777
        write_atomically(str(self._config), text, self._read_mode() & allowed)

    def _read_mode(self) -> int:
        return os.stat(self._config).st_mode & 0o777 if self._config.exists() else 0o644

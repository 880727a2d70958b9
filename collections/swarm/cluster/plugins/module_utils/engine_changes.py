# Copyright: swarm.cluster contributors
# GNU General Public License v3.0 or later (see https://www.gnu.org/licenses/gpl-3.0.txt)
# SPDX-License-Identifier: GPL-3.0-or-later
"""Records the changes that swarm_engine makes to daemon.json, so that an uninstall can undo exactly these."""

from __future__ import annotations

import json
import os
from pathlib import Path
from typing import Any

from ansible_collections.swarm.cluster.plugins.module_utils import engineconfig
from ansible_collections.swarm.cluster.plugins.module_utils.files import write_atomically

Options = dict[str, Any]

HOLD_DATA = frozenset(
    ("data-root", "graph", "storage-driver", "storage-opts", "userns-remap", "features", "runtimes", "containerd",
     "containerd-namespace")
)  # fmt: skip
"""With another value of these options, the engine would not find or start its present volumes, images or containers."""
LOGGING = frozenset(("log-driver", "log-opts"))
"""The engine does not start with the options of another driver, so these are restored together or not at all."""


class EngineChanges:
    """The record beside the daemon.json at `config`. Creating it raises ValueError if the record is damaged.

    `changes` has [the owner's value, the module's value] of each option. None stands for an absent option.
    """

    def __init__(self, config: str) -> None:
        self._config = Path(config).resolve()
        self.path = f"{config}.swarm-changes"
        record = engineconfig.read(self.path)
        self.changes: dict[str, list[Any]] = record.get("changes", {})
        present = self._config.read_text() if self._config.exists() else None
        self._original: str | None = record.get("original", present)

    def apply(self, before: Options, after: Options) -> None:
        """Record a change of the options, and then make it."""
        for key in engineconfig.changed_keys(before, after):
            is_ours = key in self.changes and self.changes[key][1] == before.get(key)
            owners = self.changes[key][0] if is_ours else before.get(key)
            self.changes[key] = [owners, after.get(key)]
        write_atomically(self.path, json.dumps({"original": self._original, "changes": self.changes}), 0o600)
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
        """Replace daemon.json. It keeps its mode, because it can hold a proxy's password."""
        mode = os.stat(self._config).st_mode & 0o777 if self._config.exists() else 0o644
        write_atomically(str(self._config), text, mode)

"""Completes the wheel of a clone without symbolic links, which is the default of Git for Windows.

Git writes each link of such a clone as a text file with the link's target. The wheel gets a copy of that target.
"""

from __future__ import annotations

import shutil
import tempfile
from pathlib import Path
from typing import Any

from hatchling.builders.hooks.plugin.interface import BuildHookInterface

LINKS = {"client/swarm_client": "swarm_client", "agent/LICENSE": "ansible_collections/swarm/cluster/agent/LICENSE"}
"""The links that the wheel follows, with their places in it."""


class LinkHook(BuildHookInterface):
    def initialize(self, version: str, build_data: dict[str, Any]) -> None:
        root = Path(self.root)
        if (root / "client/swarm_client").is_dir():
            return
        if version == "editable":
            raise SystemExit(
                f"cannot install {root} in editable mode: Git has written its symbolic links as text files. "
                "Clone it again with `git clone --config core.symlinks=true`, or install it without --editable."
            )
        self.build_config.only_include.pop(str(root / "client/swarm_client"), None)  # the text file
        # hatchling would move a folder that it is told to include, and the wheel needs the library in both places.
        self._copies = tempfile.TemporaryDirectory()
        for name, place in LINKS.items():
            link = root / name
            target, copy = link.parent / link.read_text(), Path(self._copies.name, link.name)
            if target.is_dir():
                shutil.copytree(target, copy)
            else:
                shutil.copy(target, copy)
            build_data["force_include"][str(copy)] = place

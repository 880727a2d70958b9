"""The `.lab` directory: the state that the lab keeps between commands, and the files that its users need.

    .lab/state.json        subnet, hosts, cut links
    .lab/id_ed25519        key for ssh to the hosts          .lab/known_hosts   their keys
    .lab/HOST/docker.sock  the agent's socket on HOST        .lab/HOST/engine.sock   its plain engine
    .lab/engine.pid, .lab/engine.log                         the machine's engine, when the lab started it
    .lab/vms/              files of the driver `qemu`

The directory can be lost safely. The hosts have labels in the machine's engine, so `up` still finds the lab and `down`
still removes it.

A checkout can have several labs. LAB_NAME=x in the environment selects the lab x, with the directory `.lab-x` and the
inventory `inventories/lab-x.yml`.
"""

from __future__ import annotations

import contextlib
import ipaddress
import json
import os
import shutil
from dataclasses import asdict, dataclass, field, replace
from pathlib import Path

from .command import lock_folder
from .identity import lab_id

Link = tuple[str, str]
"""A direction between two hosts: frames from the first to the second."""


@dataclass(frozen=True, slots=True)
class State:
    """The lab's stored settings.

    `image` is the hosts' image, `hosts` maps names to addresses, and `cuts` holds the directions that drop frames.
    `store` is the image store of the hosts' engines.
    """

    subnet: str = ""
    image: str = ""
    hosts: dict[str, str] = field(default_factory=dict)
    cuts: frozenset[Link] = frozenset()
    store: str = ""

    @property
    def network(self) -> ipaddress.IPv4Network:
        return ipaddress.IPv4Network(self.subnet)


@dataclass(frozen=True, slots=True)
class Home:
    """A checkout and its `.lab` directory."""

    root: Path
    name: str = field(default_factory=lambda: os.environ.get("LAB_NAME", ""))

    @property
    def identity(self) -> str:
        return lab_id(self.root / self.name)

    @property
    def directory(self) -> Path:
        return self.root / self._named(".lab")

    @property
    def cache(self) -> Path:
        return self.root / ".cache" / "lab"

    @property
    def key(self) -> Path:
        return self.directory / "id_ed25519"

    @property
    def known_hosts(self) -> Path:
        return self.directory / "known_hosts"

    @property
    def inventory(self) -> Path:
        return self.root / "inventories" / f"{self._named('lab')}.yml"

    def _named(self, stem: str) -> str:
        return f"{stem}-{self.name}" if self.name else stem

    def socket(self, host: str, kind: str) -> Path:
        """Path of `docker.sock` (the agent) or `engine.sock` (the plain engine) of a host."""
        return self.directory / host / kind

    def load(self) -> State:
        """Read the stored state. Returns an empty state if the file is missing or unreadable, as after a killed run."""
        try:
            raw = json.loads((self.directory / "state.json").read_text())
            cuts = frozenset((a, b) for a, b in raw["cuts"])
            return State(raw["subnet"], raw["image"], dict(raw["hosts"]), cuts, raw.get("store", ""))
        except (OSError, ValueError, KeyError, TypeError):
            return State()

    def save(self, state: State) -> None:
        """Write the state atomically."""
        self.directory.mkdir(parents=True, exist_ok=True)
        text = json.dumps(asdict(state) | {"cuts": sorted(state.cuts)}, indent=1)
        temporary = self.directory / "state.json.new"
        temporary.write_text(text + "\n")
        temporary.replace(self.directory / "state.json")

    def update(self, **changes: object) -> State:
        """Change fields of the stored state and return the result."""
        state = replace(self.load(), **changes)  # type: ignore[arg-type]
        self.save(state)
        return state

    def forget(self, keep: str) -> None:
        """Remove `.lab` and the inventory. If `keep` is given, files in `.lab` with that name prefix are kept.

        The folder of the driver `qemu` is also kept, because its VMs are removed separately.
        """
        self.inventory.unlink(missing_ok=True)
        for path in [*self.directory.glob("*")]:
            if path.name == "vms" or (keep and path.name.startswith(keep)):
                continue
            if path.is_dir():
                shutil.rmtree(path)
            else:
                path.unlink(missing_ok=True)
        if self.directory.is_dir() and not any(self.directory.iterdir()):
            self.directory.rmdir()

    def locked(self) -> contextlib.AbstractContextManager[None]:
        """Lock the lab, so that one process changes it at a time."""
        return lock_folder(self.directory)

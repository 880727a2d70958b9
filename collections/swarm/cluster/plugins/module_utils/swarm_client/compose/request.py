"""What a caller asks to load, and the only way in which the loader reads a file."""

from __future__ import annotations

import os
from collections import ChainMap
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from typing import Any

from ..resources.stack_variables import Variables
from .nodes import ComposeError, Findings, Node
from .variables import parse_env_file

DOT_ENV = ".env"
SHELL, CLUSTER = "the environment", "the cluster"
Source = str | Mapping[str, Any]  # pylint: disable=unsupported-binary-operation
"""The path of a compose file, or an inline definition."""
Layers = Mapping[str, Mapping[str, str]]
"""The variables of each source, by its name in messages. An earlier one wins."""


def read_local_file(path: str) -> bytes:
    """Read a file of this machine."""
    with open(path, "rb") as file:
        return file.read()


@dataclass(frozen=True)
class Request:
    """What to load. Relative paths start at `folder`. `read` returns a file's content or raises OSError.

    With `stack_file`, the files mean what they mean to `docker stack deploy`. Otherwise they mean what they mean to
    `docker compose`.
    """

    sources: Sequence[Source]
    folder: str
    name: str = ""
    variables: Mapping[str, str] = field(default_factory=dict, repr=False)
    profiles: Sequence[str] = ()
    stack_file: bool = False
    read: Callable[[str], bytes] = read_local_file
    opened: list[str] = field(default_factory=list, compare=False)
    """The paths that the project has used. The copies of a request share this list."""
    files: dict[str, bytes] = field(default_factory=dict, compare=False, repr=False)
    """What has been read, by path. A pipe gives its content only once. The copies share this too."""
    stored: Variables = field(default_factory=dict)
    layers: Layers = field(default_factory=dict, repr=False)  # where `variables` come from
    local_variables: Mapping[str, str] = field(default_factory=dict, repr=False)  # `variables` without the cluster
    is_searched: bool = False  # COMPOSE_FILE or the usual names have given `sources`
    prefers_stored: bool = False  # a stored variable wins in each env file, not only in `.env`

    def shorten_path(self, path: str) -> str:
        """Shorten a path for messages."""
        return path.removeprefix(self.folder.rstrip("/") + "/")

    def _read_cached_file(self, path: str) -> bytes:
        if path not in self.files:
            self.files[path] = self.read(path)
        return self.files[path]

    def lacks_file(self, path: str) -> bool:
        """Return whether a file is missing. A folder counts as missing, because `.env` may be a Python environment."""
        try:
            self._read_cached_file(path)
        except OSError as error:
            return isinstance(error, FileNotFoundError | IsADirectoryError)
        return False

    def read_content(self, path: Node) -> bytes:
        """Read the file that a value names. Raises ComposeError."""
        try:
            data = self._read_cached_file(path.value)
        except OSError as error:
            raise ComposeError(path.locate_message(f"cannot read {path.value}: {error.strerror or error}")) from None
        self.opened.append(path.value)
        return data

    def join_sources(self) -> str:
        """Return the sources as they are written, as far as they have been read."""
        return "\n".join(
            self.files.get(it, b"").decode(errors="replace") if isinstance(it, str) else repr(it) for it in self.sources
        )

    def choose_env_files(self, paths: Sequence[Node], folder: str) -> Sequence[Node]:
        """Return the given paths, or else the folder's `.env` if there is one."""
        default = os.path.join(folder, DOT_ENV)
        return paths or ([] if self.lacks_file(default) else [Node(default, "")])

    def read_variables(
        self,
        paths: Sequence[Node],
        above: Mapping[str, str],
        findings: Findings,
        below: Mapping[str, str] | None = None,
    ) -> dict[str, str]:
        """Read the variables of these env files. Values may refer to `above`, to earlier lines, and to `below`."""
        found: dict[str, str] = {}
        for path in paths:
            file = self.shorten_path(path.value)
            found |= parse_env_file(self.read_content(path), file, {**found, **above}, findings, below)
        return found

    def apply_layers(self, layers: Layers, stored: Variables) -> Request:
        """Return the request with the variables of these sources. `self.variables` must have no stored variable."""
        merged = dict(ChainMap(*map(dict, layers.values())))
        return replace(self, variables=merged, layers=layers, stored=stored, local_variables=self.variables)

"""The client library of the cluster. The command `swarm`, `swarmctl` and the Ansible modules all call it.

Only the names in `__all__` are promised (docs/how-to/python.md). They load on first use: Ansible sends a host every
file that a module imports, and the agent needs only `rules` and `memory_files`.
"""

from __future__ import annotations

import importlib

# pylint: disable-next=undefined-all-variable
__all__ = ["Backup", "BackupList", "ClientError", "Cluster", "PreviewSetup", "Result", "connect"]


def __getattr__(name: str) -> object:
    if name not in __all__:
        raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
    return getattr(importlib.import_module(".public", __name__), name)

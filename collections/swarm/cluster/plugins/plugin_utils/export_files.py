# Copyright: swarm.cluster contributors
# GNU General Public License v3.0 or later (see https://www.gnu.org/licenses/gpl-3.0.txt)
# SPDX-License-Identifier: GPL-3.0-or-later
"""Reads and writes export files with the Vault password of the run. Their content is never on a disk in clear.

Ansible's public calls do not fit: the filter `vault` needs the password as a variable, and `get_real_file` decrypts
into a temporary file. So these functions use the loader's own VaultLib.
"""

from __future__ import annotations

import json
import os
import tempfile
from collections.abc import Mapping
from pathlib import Path
from typing import Any

from ansible.errors import AnsibleActionFail, AnsibleError

from ..module_utils.adoption_file import encode_secrets, parse_file
from ..module_utils.swarm_client.api.answers import Json


def read_export(loader: Any, path: str) -> Json:
    """Return the content of an export file. Raises AnsibleActionFail."""
    try:
        return parse_file(loader._vault.decrypt(Path(path).expanduser().read_bytes()))
    except (AnsibleError, OSError, ValueError) as error:
        raise AnsibleActionFail(f"cannot read the export {path}: {error}") from None


def _has_running_tasks(content: Json) -> bool:
    return any(task["State"] == "running" for task in content["export"].get("tasks", ()))


def write_export(loader: Any, path: str, content: Json, check: bool) -> bool:
    """Write an export file atomically, and return whether that changes it. Raises AnsibleActionFail."""
    file = Path(path).expanduser()
    if not loader._vault.secrets:
        raise AnsibleActionFail("an export has secrets, so it needs a password; add --vault-password-file FILE")
    if file.exists():
        former = read_export(loader, path)
        if former == content:
            return False
        exported = {secret["Name"] for secret in content["export"]["secrets"]}
        if lost := sorted(exported & former["secrets"].keys() - content["secrets"].keys()):
            raise AnsibleActionFail(
                f"{path} has secrets that the new export lacks: {', '.join(lost)}; choose another file"
            )
        if _has_running_tasks(former) and not _has_running_tasks(content):
            raise AnsibleActionFail(f"{path} says where the tasks ran, and now none runs; choose another file")
    if check:
        return True
    try:
        with tempfile.NamedTemporaryFile(dir=file.parent, prefix=f".{file.name}.", delete=False) as draft:
            draft.write(loader._vault.encrypt(json.dumps(content)))
            draft.flush()
            os.fsync(draft.fileno())
        Path(draft.name).replace(file)
    except OSError as error:
        raise AnsibleActionFail(f"cannot write the export {path}: {error.strerror}") from None
    return True


def encode_given(values: Mapping[str, Any]) -> dict[str, str]:
    """Return the option `secrets` in Base64, because bytes cannot travel to a module. Raises AnsibleActionFail."""
    # Before ansible-core 2.19, a `!vault` value is an object that decrypts itself on demand.
    plain = {name: value.data if hasattr(value, "__ENCRYPTED__") else value for name, value in values.items()}
    try:
        return encode_secrets(plain)
    except ValueError as error:
        raise AnsibleActionFail(str(error)) from None

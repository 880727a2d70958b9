# Copyright: swarm.cluster contributors
# GNU General Public License v3.0 or later (see https://www.gnu.org/licenses/gpl-3.0.txt)
# SPDX-License-Identifier: GPL-3.0-or-later
"""Takes secrets out of a module's diff. An entry is hidden on both sides, because its former value is a secret too."""

from __future__ import annotations

import re
from collections.abc import Collection
from typing import Any

HIDDEN_OPTION = "_swarm_hidden"
"""The option in which an action plugin names further texts to hide. It is absent if the run has no vault."""
HIDDEN, HIDDEN_NEW = "(hidden)", "(hidden, new)"
SHORTEST = 4
"""A shorter secret would be found in any text."""
_PRIVATE = ("env", "command", "args", "healthcheck.test", "logging.options", "log_options", "log-opts")
_NAMING = ("image", "mode", "publish", "networks", "secrets", "configs")  # nobody can judge a change without them
_FREE_TEXTS = ("content", "labels", "container_labels", "options", "driver_options")
_URL_LOGIN = re.compile(r"(?<=://)[^/\s]+(?=@)")


def hide_diff(diff: Any, secrets: Collection[str], has_vault: bool = False) -> Any:
    """Return a diff, or a list of diffs, without the secrets, the options that often hold one, and logins in URLs."""
    if isinstance(diff, list):
        return [hide_diff(part, secrets, has_vault) for part in diff]
    if not diff:
        return diff
    before, after = _hide_sides(diff.get("before"), diff.get("after"), secrets, is_private=False)
    return {**diff, "before": _hide_former(before, after) if has_vault else before, "after": after}


def hide_logins(value: Any) -> Any:
    """Return a value without the users and passwords of its URLs."""
    if isinstance(value, dict):
        return {key: hide_logins(item) for key, item in value.items()}
    if isinstance(value, list):
        return [hide_logins(item) for item in value]
    return _URL_LOGIN.sub(HIDDEN, value) if isinstance(value, str) else value


def _hide_former(old: Any, new: Any, is_free: bool = False) -> Any:
    """Return `old` without the lines of free text that `new` lacks. Nothing records whether a vault has given them."""
    if isinstance(old, dict):
        new = new if isinstance(new, dict) else {}
        return {key: _hide_former(it, new.get(key), is_free or key.lower() in _FREE_TEXTS) for key, it in old.items()}
    if isinstance(old, list):
        return [it if isinstance(new, list) and it in new else _hide_former(it, None, is_free) for it in old]
    if is_free and isinstance(old, str):
        kept = {"", *str(new).split("\n")}
        return "\n".join(line if line in kept else HIDDEN for line in old.split("\n"))
    return old


def _hide_sides(old: Any, new: Any, secrets: Collection[str], is_private: bool) -> tuple[Any, Any]:
    if all(isinstance(side, dict) or side is None for side in (old, new)):
        pairs = {}
        for key in {**(old or {}), **(new or {})}:
            before, after = (old or {}).get(key), (new or {}).get(key)
            if key == "env" and isinstance(before or after, list):
                pairs[key] = _hide_environment(before, after)
            else:
                is_option = key in _PRIVATE and not isinstance(before or after, str)  # a label can have such a name
                pairs[key] = _hide_sides(before, after, () if key in _NAMING else secrets, is_private or is_option)
        return old and {key: pairs[key][0] for key in old}, new and {key: pairs[key][1] for key in new}
    shown = hide_logins(old), hide_logins(new)
    is_change_lost = old != new and shown[0] == shown[1]
    if is_private or is_change_lost or _has_secret([old, new], secrets):
        return old and HIDDEN, new and (HIDDEN_NEW if old and old != new else HIDDEN)
    return shown


def _hide_environment(old: list[str] | None, new: list[str] | None) -> tuple[Any, Any]:
    before, after = (dict(entry.partition("=")[::2] for entry in side or ()) for side in (old, new))
    sides = _hide_sides(before, after, (), is_private=True)
    old, new = ([f"{name}={text}" for name, text in side.items()] for side in sides)
    return old, new


def _has_secret(value: Any, secrets: Collection[str]) -> bool:
    if isinstance(value, (dict, list, tuple)):
        return any(_has_secret(item, secrets) for item in (value.values() if isinstance(value, dict) else value))
    return isinstance(value, str) and any(it in value if len(it) >= SHORTEST else it == value for it in secrets if it)

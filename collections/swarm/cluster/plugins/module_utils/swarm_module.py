# Copyright: swarm.cluster contributors
# GNU General Public License v3.0 or later (see https://www.gnu.org/licenses/gpl-3.0.txt)
# SPDX-License-Identifier: GPL-3.0-or-later
"""The class of all modules. It keeps secrets out of the host's journal, the diff and the output of -vvv.

Almost any option can hold a secret. `no_log` does not fit those, because Ansible masks such a value wherever it occurs
in the result. So only the options that name the task's subject are shown.
"""

from __future__ import annotations

from typing import Any

from ansible.module_utils.basic import AnsibleModule

from .hidden_diff import HIDDEN_OPTION, SHORTEST, hide_diff

SHOWN_OPTIONS = ("name", "stack", "node", "state")
UNMISTAKABLE = 16
"""A secret of this length is not part of a name or an id by chance."""


def _select_shown(options: dict[str, Any]) -> dict[str, Any]:
    return {name: options[name] for name in SHOWN_OPTIONS if options.get(name) is not None}


class SwarmModule(AnsibleModule):
    """Every module supports check mode. `hidden` has further texts that the diff must not show."""

    no_log_values: set[str]

    def __init__(self, *arguments: Any, **options: Any) -> None:
        self.hidden: set[str] = set()
        self._is_validating = True
        super().__init__(*arguments, **{"supports_check_mode": True, **options})
        self._is_validating = False

    def _load_params(self) -> None:
        super()._load_params()
        self._has_vault = HIDDEN_OPTION in self.params
        self.hidden = set(self.params.pop(HIDDEN_OPTION, ()))

    def _log_invocation(self) -> None:
        self.log_options(self.params)

    def log_options(self, options: dict[str, Any]) -> None:
        """Write the options that may be shown to the host's journal."""
        self.log(" ".join(["Invoked with", *(f"{name}={value}" for name, value in _select_shown(options).items())]))

    def _hide_secrets(self, result: dict[str, Any]) -> dict[str, Any]:
        if "diff" in result:
            result["diff"] = hide_diff(result["diff"], self.hidden | self.no_log_values, self._has_vault)
        return {**result, "invocation": {"module_args": _select_shown(self.params)}}

    def mask_text(self, text: str) -> str:
        """Mask the secrets. From 2.22 on, Ansible ignores those that a module has added to `no_log_values`."""
        for secret in sorted(filter(None, self.no_log_values), key=len, reverse=True):
            text = text.replace(secret, "********")
        return text

    def mask_options(self, refusal: str) -> str:
        """Mask the hidden texts too, in Ansible's refusal of an option. It quotes the option's value."""
        for secret in sorted((it for it in self.hidden if len(it) >= SHORTEST), key=len, reverse=True):
            refusal = refusal.replace(secret, "********")
        return refusal

    def warn(self, warning: str, **details: Any) -> None:
        """Add a warning. It may quote another program, so it is masked as an error is."""
        super().warn(self.mask_text(warning), **details)

    def exit_json(self, **result: Any) -> Any:
        """End the module. Later tasks use its result, so the secret `postgres` must not mask `postgres_password_v1`."""
        result, names = self._hide_secrets(result), str(_select_shown(self.params))
        self.no_log_values = {it for it in self.no_log_values if len(it) >= UNMISTAKABLE and it not in names}
        super().exit_json(**result)

    def fail_json(self, msg: str, **result: Any) -> Any:
        """End the module with an error."""
        self.no_log_values.discard("")  # Ansible would put its mask between all characters
        msg = self.mask_options(msg) if self._is_validating else msg
        super().fail_json(msg=self.mask_text(msg), **self._hide_secrets(result))

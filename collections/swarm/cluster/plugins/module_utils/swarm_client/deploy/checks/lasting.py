"""Remembers the consent for a finding whose cause outlasts the deployment. No I/O.

Most causes end with the change that was allowed. A lasting one is found in every plan, so each deployment passes its
consent on in the inputs of its history entry.
"""

from __future__ import annotations

from ...resources import inputs
from ...resources.origins import Entry
from ..changes import Plan


def drop_allowed_findings(plan: Plan, history: list[Entry]) -> None:
    """Remove the lasting findings that an earlier deployment has allowed, and note all lasting ones in the plan."""
    plan.lasting = sorted({it.words for it in plan.findings if it.is_lasting})
    allowed = {words for words in plan.lasting if any(_has_consent(entry, words) for entry in history)}
    plan.findings = [it for it in plan.findings if not (it.is_lasting and it.words in allowed)]


def _has_consent(entry: Entry, words: str) -> bool:
    """A stack file's entry has no inputs, so its consent lasts only as long as that entry."""
    return inputs.name_consent(words) in entry.inputs.sources or words in entry.allowed

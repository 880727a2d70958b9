"""Reports what a deployment has added to the cost of a lost host. It compares two predictions for the stack."""

from __future__ import annotations

from ..api.client import Client
from ..api.errors import ClientError
from ..api.schema import LossFinding, LossReport
from ..deploy.changes import Plan
from ..rules.words import format_count, join_names
from .inputs import is_pipeline

_OPTIONS = ("mode", "replicas", "mounts", "labels", "publish", "placement", "reservations", "restart_config")
"""The options that decide what a service loses with a host. Each new service has a mode."""


class LossNews:
    """A prediction can take seconds, so a deployment of only new code asks for none. A fault only adds a warning."""

    def __init__(self, client: Client, stack: str, warnings: list[str]) -> None:
        self._client, self._stack, self._warnings = client, stack, warnings
        self._before: LossReport | None = None

    def note_plan(self, plan: Plan, is_first: bool) -> None:
        """Read the costs before the plan is applied. All is news until a deployment of the stack has succeeded.
        A pipeline gets no news, because nobody decides about hosts there."""
        if is_pipeline():
            return
        changed = {option.partition(".")[0] for change in plan.services.values() for option in change.after}
        if is_first:
            self._before = {}
        elif self._before is None and changed.intersection(_OPTIONS):
            self._before = self._read_losses()

    def read_news(self, may_explain: bool) -> str:
        """Return the closing line, or "". `may_explain`: the user may run `swarm explain --lose`."""
        return "" if self._before is None else describe_news(self._before, self._read_losses(), may_explain)

    def _read_losses(self) -> LossReport:
        try:
            report: LossReport = self._client.get("/swarm-agent/v1/losses", stack=self._stack)
            return report
        except ClientError as error:
            self._warnings.append(f"cannot tell what the loss of a host would cost: {error}")
            return {}


def describe_news(before: LossReport, after: LossReport, may_explain: bool) -> str:
    """Return a line about the worst costs that only the later prediction has, or ""."""
    if "Hosts" not in after:  # an access key gets only the summary
        return f"{after['Summary']}." if after != before and after.get("Severity", "ok") != "ok" else ""
    known = {finding["Cost"] for _host, finding in _list_costs(before)}
    news = [(host, finding) for host, finding in _list_costs(after) if finding["Cost"] not in known]
    costs: dict[str, list[str]] = {}
    for host, finding in [pair for pair in news if pair[1]["Severity"] == "bad"] or news:
        costs.setdefault(host, []).append(finding["Cost"])
    sentences = []
    lacks_copy = after.get("NoOffsiteCopy") and _list_volumes(after) - _list_volumes(before)
    if costs:
        first, *others = costs
        other_hosts = format_count(len(others), "other host has", "other hosts have")
        more = f"; {other_hosts} such findings too" if others else ""
        sentences.append(f"Losing {first} would cost {join_names(list(dict.fromkeys(costs[first])))}{more}.")
        if may_explain and not (lacks_copy and len(after["Hosts"]) == 1):  # there, one host is all hosts
            sentences.append("See `swarm explain --lose`.")
    if lacks_copy:
        advice = ": see `swarm explain --lose all`" if may_explain else ""
        sentences.append(f"The cluster's data has no off-site copy{advice}.")
    return " ".join(sentences)


def _list_findings(report: LossReport) -> list[tuple[str, LossFinding]]:
    return [(host["Hostname"], finding) for host in report.get("Hosts", ()) for finding in host["Findings"]]


def _list_costs(report: LossReport) -> list[tuple[str, LossFinding]]:
    """Return the findings in which the stack loses something, each with its host. Those about data come first."""
    own = [(host, it) for host, it in _list_findings(report) if it.get("Cost")]
    return sorted(own, key=lambda pair: pair[1]["Kind"] != "volume")


def _list_volumes(report: LossReport) -> set[str]:
    return {finding["Name"] for _host, finding in _list_findings(report) if finding["Kind"] == "volume"}

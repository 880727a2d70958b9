"""What the loss of a host would cost: the answer of GET /swarm-agent/v1/losses."""

from __future__ import annotations

from .base import Object, always

BAD, WARNING, OK = SEVERITIES = ("bad", "warning", "ok")
"""Something stops or is gone; something is reduced or unknown; the cluster copes."""


class LossFinding(Object, frozen=True):
    """`kind`: quorum, state, service, volume, folder, image or name. `cost`: what is lost, as a noun."""

    kind: str = always(str)
    name: str = always(str)
    severity: str = always(str)
    text: str = always(str)
    remedy: str = always(str)
    cost: str = ""
    tasks: int | None = None  # of a service: how many run afterwards


class HostLoss(Object, frozen=True):
    """`findings`: the worst first."""

    id: str = always(str)
    hostname: str = always(str)
    severity: str = always(str)
    findings: list[LossFinding] = always(list)


class LossReport(Object, frozen=True):
    """`hosts`: the worst first. `unchecked`: how many more there are, for which the time did not suffice."""

    severity: str = always(str)
    summary: str = always(str)
    hosts: list[HostLoss] = always(list)
    unchecked: int = always(int)

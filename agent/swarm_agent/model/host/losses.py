"""What the loss of hosts would cost: the answers of GET /swarm-agent/v1/losses and /joint-loss."""

from __future__ import annotations

from swarm_agent.model.base import Object, always

BAD, WARNING, OK = SEVERITIES = ("bad", "warning", "ok")
"""Something stops or is gone; something is reduced or unknown; the cluster copes."""


class LossFinding(Object, frozen=True):
    """`kind`: quorum, state, service, memory, volume, folder, image or name. `cost`: what is lost, as a noun."""

    kind: str = always(str)
    name: str = always(str)
    severity: str = always(str)
    text: str = always(str)
    remedy: str = always(str)
    cost: str = ""
    tasks: int | None = None  # of a service: how many run afterwards


class HostLoss(Object, frozen=True):
    """One host, or several with commas between their ids. `findings`: the worst first. `commands`: what to run after
    the loss; none if the cluster's state is lost too."""

    id: str = always(str)
    hostname: str = always(str)
    severity: str = always(str)
    findings: list[LossFinding] = always(list)
    commands: list[str] = always(list)


class LossReport(Object, frozen=True):
    """`hosts`: the worst first. `unchecked`: how many more there are, for which the time did not suffice.
    `no_offsite_copy`, in the answer for each host: the cluster has data, and needs an off-site copy to keep it."""

    severity: str = always(str)
    summary: str = always(str)
    hosts: list[HostLoss] = always(list)
    unchecked: int = always(int)
    no_offsite_copy: bool = False

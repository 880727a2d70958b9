"""Probes the kernel to choose the balancer and to detect IPv6 support. Blocking."""

from __future__ import annotations

from pathlib import Path

from .kernel import ipvs
from .kernel.firewall import refusal
from .plan.names import VIP_MARK
from .plan.state import IPV6
from .plan.tables import Ipv6Limitations

AUTO = "auto"
CHOICES = (AUTO, "ipvs", "iptables")
_CONFIGURED = "chosen in the agent's settings"
_FILTER_TEST = f"""*filter
-A FORWARD -o swb-trial -m conntrack --ctstate RELATED,ESTABLISHED -j ACCEPT
-A FORWARD -o swb-trial -m conntrack --ctstate DNAT -m connmark ! --mark {VIP_MARK} -j ACCEPT
COMMIT
"""
_NAT_TEST = f"""*nat
-A POSTROUTING -o swb-trial -m connmark --mark {VIP_MARK} -j SNAT --to-source fd00::1
-A PREROUTING -d fd00::1/128 -m statistic --mode random --probability 0.5 -j DNAT --to-destination fd00::2
COMMIT
"""


def choose(wanted: str) -> tuple[str, str]:
    """The balancer and the reason for choosing it. Raises LookupError if `wanted` is unknown or unavailable."""
    if wanted not in CHOICES:
        raise LookupError(f"balancer {wanted!r} is unknown; use one of {', '.join(CHOICES)}")
    if wanted == "iptables":
        return "iptables", _CONFIGURED
    lacking = ipvs.available()
    if not lacking:
        return "ipvs", _CONFIGURED if wanted == "ipvs" else "the kernel supports IPVS"
    if wanted == "ipvs":
        raise LookupError(f'this host cannot use the IPVS balancer: {lacking}; set balancer = "auto" or "iptables"')
    return "iptables", lacking


def lacking_for_ipv6() -> Ipv6Limitations:
    """The IPv6 features that this host lacks."""
    if not Path("/proc/sys/net/ipv6/conf/all/forwarding").exists():
        reason = "this host's kernel runs without IPv6 (ipv6.disable=1, or built without IPv6)"
        return Ipv6Limitations(reason, reason, reason)
    filtering = refusal(_FILTER_TEST, IPV6)
    if filtering:
        reason = f"ip6tables does not work: {filtering}"
        return Ipv6Limitations("", reason, reason)
    if translating := refusal(_NAT_TEST, IPV6):
        return Ipv6Limitations(vips=f"ip6tables lacks the nat table, DNAT, SNAT or the statistic match: {translating}")
    return Ipv6Limitations()

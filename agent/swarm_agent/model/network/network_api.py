"""A network as GET /networks shows it. The engine's own networks have the same form, so it is no struct."""

from __future__ import annotations

from typing import Any, TypedDict


class NetworkPool(TypedDict, total=False):
    Subnet: str
    IPRange: str
    Gateway: str
    AuxiliaryAddresses: dict[str, str]


class NetworkIPAM(TypedDict):
    Driver: str
    Options: dict[str, str] | None
    Config: list[NetworkPool] | None


class NetworkResource(TypedDict, total=False):
    Name: str
    Id: str
    Created: str
    Scope: str
    Driver: str
    EnableIPv4: bool
    EnableIPv6: bool
    IPAM: NetworkIPAM
    Internal: bool
    Attachable: bool
    Ingress: bool
    ConfigFrom: dict[str, str]
    ConfigOnly: bool
    Containers: dict[str, Any] | None
    Options: dict[str, str] | None
    Labels: dict[str, str] | None
    Peers: list[dict[str, str]]
    Services: dict[str, Any]

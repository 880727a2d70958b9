"""The API's answers about routes and routers.

GET  /swarm-agent/v1/routes              RouteList               swarmctl route ls [NAME]
GET  /swarm-agent/v1/routes/ca           {"Certificate": PEM}    swarmctl route ca
POST /swarm-agent/v1/routes/NAME/renew                           swarmctl route renew NAME
GET  /swarm, POST /swarm/update          the cluster's labels    swarmctl route set [SETTING=VALUE…]
"""

from __future__ import annotations

from swarm_agent.model.base import Object, always

from .certificates import CertificateStatus
from .route_messages import (
    OwnProxy,
)


class RouteStatus(Object, frozen=True):
    """`problems` say why the route does not work, and `warnings` what needs attention although it works."""

    host: str = always(str)
    path: str = always(str)
    service_id: str = always(str)
    service_name: str = always(str)
    port: int = always(int)
    protocol: str = always(str)
    tasks: int = always(int)  # running
    state: str = always(str)  # ready, pending (its problems should pass without help) or failing
    certificate: CertificateStatus = always(CertificateStatus)
    problems: list[str] = always(list)
    warnings: list[str] = always(list)
    guards: list[str] = always(list)  # of allow, basic_auth and forward_auth
    redirect: str = always(str)
    maintenance: bool = False  # visitors get the maintenance page
    partial: bool = False  # some routers cannot serve it
    certificate_due: bool = False  # its certificate has expired, or will unless somebody acts


class RouterStatus(Object, frozen=True):
    node_id: str = always(str)
    hostname: str = always(str)
    addr: str = always(str)
    state: str = always(str)  # ready, updating (it lacks the latest table), failing or down
    version: str = always(str)
    error: str = always(str)


class FloatingStatus(Object, frozen=True):
    """A floating address, with the hostnames of the routers that are up and hold it, or could."""

    address: str = always(str)
    holders: list[str] = always(list)
    standby: list[str] = always(list)
    problem: str = always(str)


class RouteList(Object, frozen=True):
    """Routes by name and path, and routers by hostname."""

    routes: list[RouteStatus] = always(list)
    routers: list[RouterStatus] = always(list)
    own_proxies: list[OwnProxy] = []
    floating: list[FloatingStatus] = []

"""Advises the labels that let the cluster's routers replace a proxy which reads the engine's socket.

Users paste this advice, so it must never open a site. A site gets labels only if everything is understood that may
concern it: the proxy's service and settings, the site's own labels, and those of other services for its names.
"""

from __future__ import annotations

from collections.abc import Iterator
from fnmatch import fnmatchcase
from itertools import product

from ..nodes import Findings, Node
from . import caddy, nginx_proxy
from .site import Route, Site, labels_of
from .traefik import Traefik

MOST_LISTED = 8


def sites_of(services: Node) -> list[Site]:
    """The services that a proxy serves."""
    traefik, caddys, nginx = Traefik(services), caddy.proxy_of(services), nginx_proxy.proxy_of(services)
    candidates = [Site(name) for name, _service in services.items()]
    for site in candidates:
        traefik.read(services[site.name], site)
        caddy.read(services[site.name], site, services, caddys)
        nginx_proxy.read(services[site.name], site, services, nginx)
    sites = [site for site in candidates if site.routes or site.obstacles]
    shared = [list(_shared_obstacles(site, candidates)) for site in sites]
    for site, obstacles in zip(sites, shared, strict=True):
        site.obstacles += obstacles
    return sites


def advice_for(sites: list[Site]) -> str:
    """The sentences for the warning about the socket."""
    labels = [f"{site.name}: {', '.join(labels_of(site))}" for site in sites if not site.obstacles]
    if not labels:
        return "A proxy would miss tasks"
    return (
        "A proxy would miss tasks. Let the cluster's routers serve them with these labels, and add any guard that is "
        f"set outside the project. Service {'; service '.join(labels)}"
    )


def warn_about_gaps(site: Site, service: Node, findings: Findings) -> None:
    """Say why a site gets no labels, or what they lack and need."""
    left_out = [f"they leave out {_listed(site.left_out)}"] if site.left_out else []
    if site.obstacles:
        cause = f"the command cannot translate {_listed([*site.obstacles, *site.left_out])}"
        findings.warn(service, f"no labels for the routers are advised, because they could open the site: {cause}")
    elif gaps := [*left_out, *site.notes, *_narrower_guards(site)]:
        findings.warn(service, f"about the advised labels: {'; '.join(dict.fromkeys(gaps))}")


def _listed(things: list[str]) -> str:
    distinct = list(dict.fromkeys(things))
    more = f" and {len(distinct) - MOST_LISTED} more" if len(distinct) > MOST_LISTED else ""
    return ", ".join(distinct[:MOST_LISTED]) + more


def _is_inside(inner: Route, outer: Route) -> bool:
    return inner.path != outer.path and inner.path.startswith(outer.path) and bool({*inner.hosts} & {*outer.hosts})


def _shared_obstacles(site: Site, sites: list[Site]) -> Iterator[str]:
    """What other routes of the same names do for this site."""
    for other in (it for it in sites if it is not site or not it.obstacles):
        if contested := [host for host in site.hosts if any(fnmatchcase(host, name) for name in other.unclear)]:
            yield f"what service {other.name} sets for {min(contested)}"
    for other in (it for it in sites if it.hosts & site.hosts):
        is_guarded = any(route.is_guarded for route in other.routes)
        if other is not site and (other.obstacles or (other.lends_guards and is_guarded)):
            yield f"what service {other.name} sets for {min(other.hosts & site.hosts)}"
        for inner, outer in product(site.routes, other.routes):
            if outer.is_guarded and _is_inside(inner, outer) and outer.priority >= inner.priority:
                yield f"the priority of a guarded route over {inner.hosts[0]}{inner.path}"


def _narrower_guards(site: Site) -> Iterator[str]:
    """A proxy's prefix may end inside a word. The routers' prefix ends at a slash."""
    for inner, outer in product(site.routes, repeat=2):
        if inner.is_guarded and _is_inside(inner, outer):
            yield f"the guard of {inner.path} does not cover paths such as {inner.path}.php; give each a route"

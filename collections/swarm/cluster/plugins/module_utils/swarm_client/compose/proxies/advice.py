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
from .site import Route, Site, format_site_labels
from .traefik import Traefik

MOST_LISTED = 8


def find_sites(services: Node) -> list[Site]:
    """Return the services that a proxy serves."""
    traefik, caddys, nginx = Traefik(services), caddy.find_proxy(services), nginx_proxy.find_proxy(services)
    candidates = [Site(name) for name, _service in services.items()]
    for site in candidates:
        traefik.read_site(services[site.name], site)
        caddy.read_site(services[site.name], site, services, caddys)
        nginx_proxy.read_site(services[site.name], site, services, nginx)
    sites = [site for site in candidates if site.routes or site.obstacles]
    shared = [list(_find_shared_obstacles(site, candidates)) for site in sites]
    for site, obstacles in zip(sites, shared, strict=True):
        site.obstacles += obstacles
    return sites


def format_advice(sites: list[Site]) -> str:
    """Return the sentences for the warning about the socket."""
    labels = [f"{site.name}: {', '.join(format_site_labels(site))}" for site in sites if not site.obstacles]
    if not labels:
        return "A proxy would miss tasks"
    return (
        "A proxy would miss tasks. Let the cluster's routers serve them with these labels, and add any access "
        f"restriction that is set outside the project. Service {'; service '.join(labels)}"
    )


def warn_about_gaps(site: Site, service: Node, findings: Findings) -> None:
    """Say why a site gets no labels, or what they lack and need."""
    left_out = [f"they leave out {_format_list(site.left_out)}"] if site.left_out else []
    if site.obstacles:
        cause = f"the command cannot translate {_format_list([*site.obstacles, *site.left_out])}"
        fact = "no router labels are suggested, because they could remove an access restriction of the site"
        findings.warn(service, f"{fact}: {cause}")
    elif gaps := [*left_out, *site.notes, *_describe_narrower_guards(site)]:
        findings.warn(service, f"about the suggested labels: {'; '.join(dict.fromkeys(gaps))}")


def _format_list(things: list[str]) -> str:
    distinct = list(dict.fromkeys(things))
    more = f" and {len(distinct) - MOST_LISTED} more" if len(distinct) > MOST_LISTED else ""
    return ", ".join(distinct[:MOST_LISTED]) + more


def _is_inside(inner: Route, outer: Route) -> bool:
    return inner.path != outer.path and inner.path.startswith(outer.path) and bool({*inner.hosts} & {*outer.hosts})


def _find_shared_obstacles(site: Site, sites: list[Site]) -> Iterator[str]:
    """Yield the obstacles that come from other routes with this site's host names."""
    for other in (it for it in sites if it is not site or not it.obstacles):
        if contested := [host for host in site.hosts if any(fnmatchcase(host, name) for name in other.unclear)]:
            yield f"what service {other.name} sets for {min(contested)}"
    for other in (it for it in sites if it.hosts & site.hosts):
        is_guarded = any(route.is_guarded for route in other.routes)
        if other is not site and (other.obstacles or (other.lends_guards and is_guarded)):
            yield f"what service {other.name} sets for {min(other.hosts & site.hosts)}"
        for inner, outer in product(site.routes, other.routes):
            if outer.is_guarded and _is_inside(inner, outer) and outer.priority >= inner.priority:
                yield f"the priority of an access-restricted route over {inner.hosts[0]}{inner.path}"


def _describe_narrower_guards(site: Site) -> Iterator[str]:
    """Yield a note for each guard that would cover fewer paths on the routers.

    A proxy's prefix may end inside a word. The routers' prefix ends at a slash."""
    for inner, outer in product(site.routes, repeat=2):
        if inner.is_guarded and _is_inside(inner, outer):
            yield (
                f"the access restriction of {inner.path} does not cover paths such as {inner.path}.php; give each a "
                "route"
            )

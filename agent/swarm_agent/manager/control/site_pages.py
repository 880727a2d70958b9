"""Finds and checks the error pages that labels name, and bounds the number of pages that the routers get."""

from __future__ import annotations

import base64
from collections.abc import Iterable
from functools import lru_cache

from swarm_agent.model import limits
from swarm_agent.model.errors import InvalidArgument, refusing
from swarm_agent.model.objects import Config, Service
from swarm_agent.model.routing.maintenance import Maintenance
from swarm_agent.model.routing.routes import ERROR_PAGE, routing
from swarm_agent.model.routing.versions import list_versions
from swarm_agent.model.service.depends_on import STACK
from swarm_agent.model.specs import ServiceSpec
from swarm_agent.store.view import Reader
from swarm_client.rules.pages import decode_page

from .route_labels import find_named


def _list_names(spec: ServiceSpec) -> list[str]:
    wanted = routing(spec.labels)
    return wanted.error_pages if wanted is not None else []


def list_page_configs(view: Reader, spec: ServiceSpec) -> list[Config]:
    """Return the configs that a service names as error pages."""
    return [config for name in _list_names(spec) if (config := find_named(view, Config, spec, name))]


def read_error_page(view: Reader, spec: ServiceSpec, name: str) -> tuple[str, str]:
    """Return the id and the text of the config that a label names. Raises ValueError."""
    if (config := find_named(view, Config, spec, name)) is None:
        raise ValueError(f"label {ERROR_PAGE}: there is no config {name}; declare the page's file under configs")
    if config.spec.templating is not None:
        raise ValueError(f"label {ERROR_PAGE}: config {config.spec.name} is a template, which routers cannot fill in")
    with refusing(f"label {ERROR_PAGE}: config {config.spec.name}: ", ValueError):
        return config.id, _decode_config(config.spec.data)


@lru_cache(maxsize=limits.PAGES.most)
def _decode_config(data: str) -> str:
    return decode_page(base64.b64decode(data))


def check_error_pages(view: Reader, spec: ServiceSpec) -> None:
    """Raise ValueError unless the routers can serve the error pages of a new spec."""
    if page_ids := [read_error_page(view, spec, name)[0] for name in _list_names(spec)]:
        check_page_count(view, page_ids, replaced_service=spec.name)


def check_page_count(view: Reader, added: Iterable[str], replaced_service: str = "") -> None:
    """Raise ValueError if the routers would get too many pages. `added`: ids of configs, or names of stacks."""
    pages = set(added)
    for service in view.find(Service, routed="yes"):
        if service.spec.name != replaced_service:
            pages.update(config.id for config in list_page_configs(view, service.spec))
        maintenance = view.get(Maintenance, service.spec.labels.get(STACK, ""))
        if maintenance is not None and maintenance.settings.page:
            pages.add(maintenance.id)
    if len(pages) > limits.PAGES.most:
        raise ValueError(limits.refusal(limits.PAGES, len(pages)))


def check_unused(view: Reader, config: Config) -> None:
    """Raise InvalidArgument if the config is a service's error page."""
    for service in view.find(Service, route_reference=config.spec.name.lower()):
        if any(config in list_page_configs(view, version.spec) for version in list_versions(service)):
            user = f"{service.spec.name} (label {ERROR_PAGE})"
            raise InvalidArgument(f"config '{config.spec.name}' is in use by the following service: {user}")

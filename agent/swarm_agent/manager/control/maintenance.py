"""Turns a stack's maintenance mode on and off (model/routing/maintenance.py), and describes it."""

from __future__ import annotations

from msgspec.structs import replace

from swarm_agent.manager.allocator import ports
from swarm_agent.model import limits
from swarm_agent.model.errors import FailedPrecondition, refusing
from swarm_agent.model.objects import Service
from swarm_agent.model.routing.http_labels import read_subnet
from swarm_agent.model.routing.maintenance import (
    Maintenance,
    MaintenanceOrder,
    MaintenanceRequest,
    MaintenanceSettings,
    MaintenanceStatus,
)
from swarm_agent.model.routing.routes import HOST
from swarm_agent.model.service.depends_on import STACK
from swarm_agent.model.specs import ServiceSpec
from swarm_agent.store.tx import Tx
from swarm_agent.store.view import Reader
from swarm_client.rules.pages import check_page
from swarm_client.rules.words import to_one_line

from .site_certificates import settings_of
from .site_pages import check_page_count

_LONGEST_USER = 200  # characters


def turn_on(tx: Tx, stack: str, request: MaintenanceRequest) -> MaintenanceStatus:
    """Store the request's settings in place of earlier ones. Raises InvalidArgument, FailedPrecondition."""
    with refusing():
        settings = _normalize_settings(request.settings)
        if settings.page:
            check_page(settings.page)
            check_page_count(tx, [stack])
    if not _list_routed_ids(tx, stack):
        raise FailedPrecondition(
            f"stack {stack:.100} has no service with the label {HOST}, so the routers "
            "cannot show a maintenance page for it",
            remedy="check the stack's name with `swarm route ls`",
        )
    stored = tx.get(Maintenance, stack)
    wanted = replace(stored or Maintenance(id=stack, user=to_one_line(request.user, _LONGEST_USER)), settings=settings)
    if wanted != stored and not request.dry_run:
        wanted = tx.create(wanted) if stored is None else tx.update(wanted)
    return describe_maintenance(tx, wanted)


def turn_off(tx: Tx, stack: str) -> None:
    """End the stack's maintenance, if it has one."""
    if tx.get(Maintenance, stack) is not None:
        tx.delete(Maintenance, stack)


def _normalize_settings(settings: MaintenanceSettings) -> MaintenanceSettings:
    if not 0 < settings.retry_after <= limits.RETRY_AFTER.most:
        raise ValueError(f"Retry-After must be 1 to {limits.RETRY_AFTER.most:,} seconds, not {settings.retry_after:,}")
    if len(settings.allow) > limits.MAINTENANCE_ADDRESSES.most:
        raise ValueError(limits.refusal(limits.MAINTENANCE_ADDRESSES, len(settings.allow)))
    subnets = sorted({read_subnet(text.strip()) for text in settings.allow})
    for subnet in subnets:
        if subnet.endswith("/0"):
            raise ValueError(f"{subnet} would let every visitor through; list only your own addresses")
    return replace(settings, allow=tuple(subnets))


def _list_routed_ids(view: Reader, stack: str) -> tuple[str, ...]:
    routed = view.find(Service, routed="yes")
    return tuple(sorted(service.id for service in routed if service.spec.labels.get(STACK) == stack))


def list_maintenance_orders(view: Reader) -> tuple[MaintenanceOrder, ...]:
    """Return what the routers must know, in the same order on each manager."""
    records = sorted(view.all(Maintenance), key=lambda record: record.id)
    orders = (MaintenanceOrder(_list_routed_ids(view, record.id), record.settings) for record in records)
    return tuple(order for order in orders if order.service_ids)


def describe_maintenance(view: Reader, record: Maintenance | None) -> MaintenanceStatus:
    """Return the API's answer about a stack with this record."""
    if record is None:
        return MaintenanceStatus()
    specs = (service.spec for service in view.all(Service) if service.spec.labels.get(STACK) == record.id)
    exposed = [spec.name for spec in specs if ports.is_open_to_visitors(spec)]
    warnings = sorted(f"the published ports of service {name} stay open during maintenance" for name in exposed)
    if record.settings.allow and (trust := settings_of(view)[0].too_much_trust):
        warnings.append(trust)
    return MaintenanceStatus(True, record.created_at, record.user, record.settings, warnings)


def list_reminders(view: Reader, spec: ServiceSpec) -> list[str]:
    """Return a warning if the service's stack is in maintenance."""
    record = view.get(Maintenance, spec.labels.get(STACK, ""))
    if record is None:
        return []
    return [
        f"stack {record.id} has been in maintenance since {record.created_at[:19]}Z, so visitors get status 503; "
        f"end it with `swarm -p {record.id} maintenance off`"
    ]

"""`swarm maintenance`: lets the routers answer a project's visitors with a maintenance page."""

from __future__ import annotations

import argparse

from swarm_cli.arguments import Commands, add_format, add_group, add_timeout, add_verb, positive
from swarm_cli.output import Output
from swarm_cli.session import Session
from swarm_client.api.errors import convert_error
from swarm_client.api.schema import MaintenanceStatus, RouteList
from swarm_client.api.waits import explain_wait
from swarm_client.operations import maintenance
from swarm_client.resources.origins import identify_user
from swarm_client.resources.routes import read_routes
from swarm_client.rules.pages import decode_page

from .files import read_file
from .known import check_name
from .stack import Stack, age


def add_commands(commands: Commands) -> None:
    verbs = add_group(commands, "maintenance", "show visitors a maintenance page")
    starting = add_verb(verbs, "on", turn_on, "answer the project's visitors with status 503")
    starting.add_argument(
        "--allow", action="append", metavar="ADDRESS", help="let this IP address or subnet bypass the maintenance page"
    )
    starting.add_argument("--page", dest="file", metavar="FILE", help="your own HTML page; - is standard input")
    starting.add_argument(
        "--retry-after",
        type=positive,
        default=maintenance.RETRY_AFTER,
        metavar="SECONDS",
        help=f"when clients should try again (default: {maintenance.RETRY_AFTER})",
    )
    ending = add_verb(verbs, "off", turn_off, "stop showing the maintenance page")
    for parser in (starting, ending):
        add_timeout(parser, "the routers", 60)
        parser.set_defaults(interrupted="`swarm maintenance status` shows whether the change is stored.")
    add_format(add_verb(verbs, "status", show_status, "show whether maintenance is on"), "text")


def turn_on(session: Session, options: argparse.Namespace, output: Output) -> None:
    """Answer the visitors of all the project's routes with status 503, and wait until the routers do so.

    No task restarts. Maintenance lasts until `swarm maintenance off`, even across deployments. A second call replaces
    all settings. Repeat --allow for more addresses; the routes' access restrictions still apply to these addresses.
    """
    settings = maintenance.build_settings(options.allow or [], options.retry_after, _read_page(options))
    stack = Stack(session)
    earlier = maintenance.read_maintenance(stack.client, stack.name)["Settings"]
    state = maintenance.start_maintenance(stack.client, stack.name, settings, identify_user())
    _print_state(stack, state, _await_routers(stack, options.timeout, output), output)
    if dropped := [subnet for subnet in earlier["Allow"] if subnet not in state["Settings"]["Allow"]]:
        output.warn([f"these addresses no longer bypass the maintenance page: {', '.join(dropped)}"])
    if earlier["Page"] and not settings["Page"]:
        output.warn(["the built-in page has replaced your own; to get yours back, add --page"])


def turn_off(session: Session, options: argparse.Namespace, output: Output) -> None:
    """End the project's maintenance, and wait until the routers let all visitors through."""
    stack = Stack(session)
    if _read_state(session, stack)["Enabled"]:
        maintenance.end_maintenance(stack.client, stack.name)
    _print_state(stack, maintenance.OFF, _await_routers(stack, options.timeout, output), output)


def show_status(session: Session, options: argparse.Namespace, output: Output) -> None:
    """Show whether the project is in maintenance, since when, and which addresses bypass the maintenance page."""
    stack = Stack(session)
    state, listed = _read_state(session, stack), read_routes(stack.client)
    if options.form == "json":
        output.json({"Stack": stack.name, **state})
    else:
        _print_state(stack, state, listed, output)
    lagging = maintenance.list_lagging_routers(listed["Routers"])
    output.warn(f"router {it} may not have applied this maintenance setting" for it in lagging)


def _read_page(options: argparse.Namespace) -> str:
    if options.file is None:
        return ""
    data = read_file(options, options.file)
    with convert_error(ValueError, f"--page {options.file}"):
        return decode_page(data)


def _read_state(session: Session, stack: Stack) -> MaintenanceStatus:
    state = maintenance.read_maintenance(stack.client, stack.name)
    if not state["Enabled"]:
        check_name(session, stack)
    return state


def _await_routers(stack: Stack, timeout: int, output: Output) -> RouteList:
    with explain_wait(output.line, "Waiting for the routers."):
        return maintenance.await_routers(stack.client, timeout)


def _print_state(stack: Stack, state: MaintenanceStatus, listed: RouteList, output: Output) -> None:
    service_ids = {service["ID"] for service in stack.listed()}
    routes = [route for route in listed["Routes"] if route["ServiceID"] in service_ids]
    output.heading(f"Maintenance is {'on' if state['Enabled'] else 'off'} for {stack}")
    if state["Enabled"]:
        settings = state["Settings"]
        closed = [route["Host"] + route["Path"] for route in routes if route.get("Maintenance")]
        page = "your own page" if settings["Page"] else "the built-in page"
        output.line(f"  turned on    {age(state['Since'])} ago by {state['User'] or 'an unknown user'}")
        output.line(f"  routes       {', '.join(closed) or 'none'}")
        output.line(f"  answer       503 with {page}, Retry-After: {settings['RetryAfter']}")
        output.line(f"  let through  {', '.join(settings['Allow']) or 'nobody'}")
    output.warn([*state["Warnings"], *maintenance.list_router_warnings(listed["Routers"])])
    output.warn(problem for route in routes for problem in route["Problems"])

"""Plans the spec of one service. No I/O."""

from __future__ import annotations

import copy
from typing import cast

from ...api.answers import Json
from ...api.parts import container_of, image_of, labels_of, template_of, update_state_of
from ...api.schema import Service, ServiceSpec
from ...resources import patch, volumes
from ...resources.patch import read
from ...resources.registry_logins import LOGIN_LABEL
from ...resources.service import REFERENCES, force, reference_to, service_plan, stays_on_registry
from ...resources.service_values import image_name
from ...resources.stack import PAUSED, full_params
from ...rules import levels
from ...rules.conversions import REVERSIBLE
from ...rules.job_labels import CRON, ON_DEMAND
from ...rules.programs import AWAITED
from ...rules.restart_labels import UNTIL_SUCCESS
from ...rules.values import SECOND
from .. import progress
from ..changes import DeclareService, Repeat
from ..data.conversions import is_declared_reversible
from ..desired import COMPOSE_LABEL, Desired
from ..state import BUILDS, Image, State
from . import reruns
from .ipv6 import choose_ipv6_label
from .objects import Names
from .proxies import has_old_address
from .restarts import NEW_BUILD, Restart, predict_restart, starts_or_stops

LINKS_LABEL = "swarm.task.links"


def plan_service(
    short: str, given: Json, names: Names, desired: Desired, state: State, repeat: Repeat | None = None
) -> DeclareService | None:
    """Return the change that gives a service these options; None if it needs none."""
    name, service, current = desired.to_full_name(short), state.find_service(short), state.find_spec(short)
    params, present = _resolve_params(short, given, names, desired, state), labels_of(current or {})
    _add_links(short, params, desired, state)
    backends = [other for other, condition in desired.steps[short]["after"].items() if condition != "completed"]
    repeat = (repeat or find_repeat_reason(service, backends, state)) if service else None
    planned = read_wanted(_plan_spec(name, params, current, state.images[short]))
    params["labels"].update(choose_ipv6_label(short, planned, desired, state))
    if reruns.follows_data(planned):
        if label := reruns.make_data_label(current, state):
            params["labels"][reruns.DATA_LABEL] = label
        has_new_data = label != present.get(reruns.DATA_LABEL, "") or reruns.gets_other_volume(short, desired, state)
        repeat = Repeat.NEW_DATA if service and has_new_data else repeat
    if CRON in present and CRON not in params["labels"]:
        repeat = Repeat.AWAITED
    # Any update runs a job again. Our own label and new credentials are no reason for that.
    is_old_job = params["mode"].endswith("-job") and service is not None and not repeat
    if (
        is_old_job
        and COMPOSE_LABEL not in present
        and not _plan_spec(name, params, current, state.images[short]).changed
    ):
        return None
    params["labels"].setdefault(COMPOSE_LABEL, "true")
    if params["mode"].endswith("-job"):
        return _declare_service(short, params, repeat, state, is_old_job)
    is_named = not desired.named or short in desired.named  # that label must not make a dependency change
    if "restart_config" not in given and state.level >= levels.SAFE_DEFAULTS and (is_named or UNTIL_SUCCESS in present):
        params["labels"][UNTIL_SUCCESS] = "true"

    def declare(hints: set[str]) -> DeclareService | None:
        labelled = {**params, "labels": params["labels"] | dict.fromkeys(sorted(hints), "true")}
        if read(params, "update_config.monitor") is not None:
            return _declare_service(short, labelled, repeat, state, is_old_job=False)
        return _declare_with_monitor(short, labelled, repeat, state)

    old_hints = present.keys() & {AWAITED, REVERSIBLE}
    hints = _choose_hints(short, planned, desired.whole or desired, state)
    change = declare(old_hints)  # these labels alone change no service
    return declare(hints) if change and hints != old_hints else change


def _choose_hints(short: str, planned: ServiceSpec, whole: Desired, state: State) -> set[str]:
    """Return the labels that tell the agents what only the project's files show."""
    hints = set()
    conditions = {step["after"].get(short) for step in whole.steps.values()}
    if "healthy" in conditions:
        hints.add(AWAITED)
    if state.level >= levels.SAFE_DEFAULTS and is_declared_reversible(whole, short, planned):
        hints.add(REVERSIBLE)
    return hints


def _declare_with_monitor(short: str, params: Json, repeat: Repeat | None, state: State) -> DeclareService | None:
    """Plan a service with the default monitor period. A service that an older release has deployed gets the longer
    period with its next tasks, so that the default alone changes no service."""
    current = state.find_spec(short)
    plain = _declare_service(short, params, repeat, state, is_old_job=False)
    if plain is None or progress.choose_monitor({"Spec": plain.spec}) != progress.LONG_MONITOR:
        return plain
    keeps_tasks = current is not None and predict_restart(plain) is not Restart.YES and not starts_or_stops(plain)
    if keeps_tasks and "update_config.monitor" not in plain.after:
        return plain
    config = {**(params["update_config"] or {}), "monitor": f"{progress.LONG_MONITOR // SECOND}s"}
    return _declare_service(short, {**params, "update_config": config}, repeat, state, is_old_job=False)


def plan_stack_service(short: str, names: Names, desired: Desired, state: State) -> DeclareService | None:
    """Return the change for a service of a stack file; None if it needs none."""
    is_paused = update_state_of(state.find_service(short)) in PAUSED
    params = _resolve_params(short, desired.services[short], names, desired, state)
    return _declare_service(short, params, Repeat.PAUSED if is_paused else None, state, is_old_job=False)


def loses_schedule(short: str, desired: Desired, state: State) -> bool:
    """Return whether a job has a schedule only in the cluster, and no service waits for it as for a migration."""
    given = desired.services[short]
    if CRON in given["labels"] or CRON not in labels_of(state.find_spec(short) or {}):
        return False
    is_awaited = any(short in step["after"] for step in (desired.whole or desired).steps.values())
    return given.get("mode", "").endswith("-job") and not is_awaited


def _resolve_params(short: str, given: Json, names: Names, desired: Desired, state: State) -> Json:
    params = _resolve_ids(full_params(state.to_full_name(short), given, names), state)
    present = labels_of(state.find_spec(short) or {})
    if desired.stack_file and volumes.keeps_default_label(present, state.labels, params["mounts"]):
        params["labels"].setdefault(volumes.LABEL, volumes.MANAGED)
    if loses_schedule(short, desired, state):
        params["labels"][CRON] = ON_DEMAND
    return params


def _declare_service(
    short: str, params: Json, repeat: Repeat | None, state: State, is_old_job: bool
) -> DeclareService | None:
    name, service, current = state.to_full_name(short), state.find_service(short), state.find_spec(short)
    change, login = _plan_spec(name, params, current, state.images[short]), state.images[short].login
    spec = read_wanted(change)
    if login and login != labels_of(current or {}).get(LOGIN_LABEL) and (change.changed or not is_old_job):
        spec["Labels"][LOGIN_LABEL], change.after["registry_auth"] = login, "(new credentials)"
    elif not login and not stays_on_registry(image_of(spec), dict(current) if current else None):
        spec["Labels"].pop(LOGIN_LABEL, None)
    before, after = dict(change.before), dict(change.after)
    if repeat is Repeat.PAUSED and change.changed:  # any update ends the pause
        repeat = None
    if repeat:
        force(change)
    return DeclareService(short, name, spec, service, before, after, repeat) if change.changed else None


def _resolve_ids(params: Json, state: State) -> Json:
    """Return the options with the ids of their networks, secrets and configs.

    A network that does not exist yet keeps its name. A secret or config that does not exist yet gets an empty id."""
    joined = [{**it, "name": state.networks.get(it["name"], {}).get("Id", it["name"])} for it in params["networks"]]
    found = {**params, "networks": joined}
    for option, (kind, _path, prefix) in REFERENCES.items():
        known = state.blobs[kind.lower()]
        found[option] = [
            reference_to(it, kind, known.get(it["name"], {}).get("ID", ""), prefix) for it in params[option]
        ]
    return found


def _add_links(short: str, params: Json, desired: Desired, state: State) -> None:
    """Add the label and the network aliases for `links` to a service's options.

    An earlier release has deployed links as aliases that all services see. A service keeps such an alias while no other
    needs it, because its removal would restart the service."""
    links = [link for step in (desired.whole or desired).steps.values() for link in step["links"].items()]
    aliases = [alias for alias, target in links if target == short]
    joined = template_of(state.find_spec(short)).get("Networks") or []
    kept = {alias for it in joined for alias in it.get("Aliases") or []} - {a for a, it in links if it != short}
    aliases = [alias for alias in aliases if alias in kept]
    if own := [f"{alias}={desired.to_full_name(it)}" for alias, it in sorted(desired.steps[short]["links"].items())]:
        params["labels"][LINKS_LABEL] = ",".join(filter(None, [params["labels"].get(LINKS_LABEL), *own]))
    for network in (it for it in params["networks"] if it["aliases"]):
        network["aliases"] = [
            *network["aliases"],
            *(it for it in dict.fromkeys(aliases) if it not in network["aliases"]),
        ]


def _plan_spec(name: str, params: Json, current: ServiceSpec | None, image: Image) -> patch.Plan:
    old, unbuilt = container_of(current).get("Image"), image_name(params["image"])
    if old and all(it.startswith(BUILDS) for it in (old, image.reference or old)):  # that name is not the declared one
        params = {**params, "image": old.partition("@")[0]}
    change: patch.Plan = service_plan(name, params, current, whole=True)
    if image.reference != old:
        template = read_wanted(change)["TaskTemplate"]
        template["ContainerSpec"]["Image"] = image.reference or unbuilt
        if "image" not in change.after or not image.reference:
            change.before["image"], change.after["image"] = old, image.reference or unbuilt + NEW_BUILD
        if image.platforms and read(params, "placement.platforms") is None:
            template.setdefault("Placement", {})["Platforms"] = image.platforms
    return change


def read_wanted(change: patch.Plan) -> ServiceSpec:
    """Return the spec in a plan of the table of options, which has no types."""
    return cast(ServiceSpec, change.wanted)


def force_new_tasks(spec: ServiceSpec) -> ServiceSpec:
    """Return a copy of the spec that replaces all tasks."""
    force(change := patch.Plan(copy.deepcopy(dict(spec))))
    return read_wanted(change)


def find_repeat_reason(service: Service, backends: list[str], state: State) -> Repeat | None:
    """Return why a service needs new tasks even with the same spec. `backends`: the planned services that it needs."""
    if progress.CRON_LABEL in labels_of(service):
        return None
    ended = progress.list_ended_slots(service, state.list_tasks(service))
    if set(ended) - {"complete"}:
        return Repeat.FAILED
    if ended and (progress.is_server(service) or not progress.may_run_once(service)):
        return Repeat.STOPPED
    if has_old_address(state, service, backends):
        return Repeat.NEW_ADDRESS
    return Repeat.PAUSED if not ended and update_state_of(service) in PAUSED else None

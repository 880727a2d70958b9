"""`swarm rollback`: restores an earlier deployment from what the cluster keeps."""

from __future__ import annotations

import argparse
from collections.abc import Collection, Iterator
from dataclasses import replace
from functools import partial
from typing import cast

from swarm_cli.arguments import Commands, add_allow, add_timeout, add_verb, positive
from swarm_cli.output import Output
from swarm_cli.session import Session
from swarm_client.api.answers import Json
from swarm_client.api.errors import ClientError
from swarm_client.api.parts import image_of, labels_of, spec_of
from swarm_client.api.schema import KeptService, Service, ServiceSpec
from swarm_client.deploy.changes import NO_IMAGE, NOT_APPLIED, DeclareService, Plan
from swarm_client.deploy.checking import ask_cluster
from swarm_client.deploy.checks import comebacks, databases, hosts_in_use, uploads
from swarm_client.deploy.checks.variables import OLD_VALUE
from swarm_client.deploy.data import folder_reading, merges, new_volumes
from swarm_client.deploy.data.backup_plans import advise_data_restore, advise_rollback_with_data
from swarm_client.deploy.deployed import read_deployed
from swarm_client.deploy.desired import prefix_service
from swarm_client.deploy.image.images import find_built_services, is_available
from swarm_client.deploy.image.spares import await_spares
from swarm_client.deploy.kept import as_deployed
from swarm_client.deploy.phases.confirming import await_urls
from swarm_client.deploy.plan import downgrades
from swarm_client.deploy.plan.staying import find_staying
from swarm_client.deploy.reading import add_survey
from swarm_client.deploy.retreat import Move, Retreat, describe_forward
from swarm_client.deploy.returning import describe_staying, prepare_rollback
from swarm_client.deploy.rollback import choose_deployment
from swarm_client.deploy.rollout.fetching import pull_to_manager
from swarm_client.deploy.rollout.lock import identify_user
from swarm_client.deploy.rollout.running_jobs import describe_running_jobs
from swarm_client.deploy.state import State, list_folder_images
from swarm_client.project.inputs import identify_checkout
from swarm_client.project.plan_text import format_addresses, format_plan
from swarm_client.resources import history, patch
from swarm_client.resources.image_copies import describe_absence
from swarm_client.resources.origins import Origin
from swarm_client.resources.routes import HOST_LABEL
from swarm_client.resources.service import Services, stays_on_registry
from swarm_client.resources.stack_variables import list_variables, read_variables
from swarm_client.rules.findings import Finding

from .changing import Changing
from .result import Report, add_json, reported
from .rollback_data import DataReturn
from .stack import Stack, format_local_time


def add_commands(commands: Commands) -> None:
    parser = add_verb(commands, "rollback", rollback, "restore an earlier deployment")
    parser.add_argument(
        "number", metavar="N", nargs="?", type=positive, help="the deployment's number in `swarm history`"
    )
    add = partial(parser.add_argument, action="store_true")
    add("-y", "--yes", help="do not ask for confirmation")
    add("--dry-run", help="print the plan and change nothing")
    add("--with-data", help="also restore the backups that later deployments have made, and set the newer data aside")
    add("--no-registry-auth", help="do not send your registry credentials for the restored services")
    add_allow(parser, allow_older="old-value, open", allow_database_change="database", drop_writes="writes")
    add_timeout(parser)
    add_json(parser)
    parser.set_defaults(interrupted="Updates that have started continue in the cluster; repeat the command to finish.")


def rollback(session: Session, options: argparse.Namespace, output: Output) -> None:
    """Restore a deployment's images, settings, configs and secrets. It builds nothing and runs no job.

    Only --with-data changes data: the services stop, and their volumes get the first backup after that deployment.
    Without N, it undoes the last deployment, whether that has succeeded or failed.
    """
    session.fails_over = True
    with reported(options, output) as report:
        _roll_back(session, options, output, report)


def _roll_back(session: Session, options: argparse.Namespace, output: Output, report: Report) -> None:
    stack = Stack(session)
    report.stack = stack.name
    changing = Changing(session, stack, lock=not options.dry_run)
    entry = choose_deployment(changing.state, options.number, with_data=options.with_data)
    data = DataReturn(session, stack, changing, entry, options.number or entry.number) if options.with_data else None
    outcome = report.outcome = changing.outcome
    report.commit, report.restores = entry.commit, entry.number
    kept = as_deployed(stack.client, changing.state, entry)
    is_repair = entry == history.find_last_success(changing.state.history) != changing.state.history[-1]
    staying: dict[str, str] = {}
    built = dict.fromkeys(find_built_services(stack.client, changing.state), "")
    if is_repair and options.number is None and data is None:
        staying = find_staying(changing.state, kept, {}, built)
    state, plan = prepare_rollback(stack.client, changing.state, kept, session.manager.uses_key, staying)
    outcome.plan = plan
    for name, line in zip(staying, describe_staying(staying), strict=True):
        plan.warn(NOT_APPLIED, name, f"{line}. `swarm rollback {entry.number}` returns it too.")
    data_advice = advise_data_restore(changing.state.history, entry.number, changing.state.volumes)
    if data is not None:
        data_advice = []
        data.add_to_plan(plan)
    plan.notes += data_advice
    services = changing.services(not options.no_registry_auth)
    needing_logins = _list_needing_logins(plan)
    for change in needing_logins:
        spec = cast(Json, change.spec)  # `log_in` predates the types, and changes the spec in place
        services.log_in(patch.Plan(spec, change.before, change.after), change.current and change.current["Spec"])
    pull = None if options.dry_run else partial(pull_to_manager, services, tell=output.line)
    returning = data.services if data is not None else set()  # their images get the data that they have had
    others = replace(plan, changes=[it for it in plan.services.values() if it.name not in returning])
    plan.findings += databases.check_databases(services, changing.state, others, prefix_service, pull)
    plan.findings += downgrades.check_rollback(changing.state, others, built, entry.number if data is None else None)
    if options.number not in (None, entry.number):
        plan.notes.append(f"Deployment {entry.number} has the same services as deployment {options.number}.")
    about = ", ".join(filter(None, (format_local_time(entry.created_at), entry.user, entry.commit)))
    output.heading(f"Restoring deployment {entry.number} ({about}) of {stack}")
    output.diff(format_plan(plan))
    plan.findings += new_volumes.check_new_volumes(changing.state, plan, prefix_service)
    plan.findings += hosts_in_use.check_hosts(add_survey(stack.client, state, plan), plan)
    if not plan.errors:
        plan.findings += ask_cluster(stack.client, plan, prefix_service)
    if not plan.errors:
        plan.findings += _missing_images(services, plan)
    listed = list_variables(stack.client, stack.name)
    found = comebacks.check_comebacks(changing.state, plan, read_variables(stack.client, stack.name), listed, entry)
    # No deployment has succeeded with the new values, so the old ones are those that are known to work.
    plan.findings += [it.to_warning() if is_repair and it.kind is OLD_VALUE else it for it in found]
    plan.findings += uploads.check_rollback(state, plan, identify_user(), identify_checkout("."))
    changing.settle(plan)
    if options.dry_run:
        output.line("Nothing was changed.")
        return
    output.confirm("Roll back?", options.yes or not (plan.changes or (data and data.restores)))
    with changing.recorded("succeeded", Origin(commit=entry.commit, restores=entry.number)) as recorder:
        retreat = changing.begin_retreat(recorder, logins=bool(needing_logins) and not options.no_registry_auth)
        recorder.failed_images = _list_withdrawn_images(plan)
        if data is not None and data.restores:
            data.run()
            state = read_deployed(retreat.access, stack.name)
            state, plan = prepare_rollback(stack.client, state, kept, session.manager.uses_key)
        changing.note_move(move := retreat.move(state, plan))
        jobs = describe_running_jobs(stack.client, stack.name)
        if move.error is not None or move.site_is_doubtful:
            # A number says that the user wants this version, perhaps before a restore of its data.
            may_undo = options.number is None and not jobs and data is None
            if may_undo:
                recorder.failed_images = []
            lines = _end_failure(retreat, move, state, kept, staying if may_undo else None, recorder, is_repair)
            if data is not None:
                lines.append("The volumes have their backups' data. Later writes are only in the set-aside copies.")
            elif not jobs and (move.is_refuted or move.error is not None):
                lines += advise_rollback_with_data(state, entry.number)
            raise ClientError("\n".join([*lines, *jobs, *(data_advice if move.is_refuted else ())]))
        retreat.finish(move)
    output.warn([*jobs, *([] if move.site_works else move.lines)])
    restored = [it for it in stack.listed() if stack.short(it) in plan.needs]
    if differences := folder_reading.check_merged_files(stack.client, stack.name, restored):
        _require_merged_files(retreat, stack.name, restored)
        output.warn(differences)
    output.warn(await_spares(stack.client, changing.state, options.timeout, tell=output.line))
    if routed := {it["Spec"]["Name"] for it in restored if HOST_LABEL in labels_of(it)}:
        outcome.urls = await_urls(stack.client, routed, tell=output.line)
    output.warn(f"{it['url']}: {text}" for it in outcome.urls for text in it["problems"])
    changing.confirm_services()
    exceptions = f", except for {', '.join(staying)}" if staying else ""
    output.heading(f"Stack {stack.name} runs deployment {entry.number}{exceptions}")
    output.diff(format_addresses(outcome.addresses, outcome.urls, stack.name))
    output.diff(f"  {line}" for line in data_advice)


def _end_failure(
    retreat: Retreat,
    move: Move,
    state: State,
    kept: dict[str, KeptService],
    spared: Collection[str] | None,
    recorder: history.Recorder,
    is_repair: bool,
) -> list[str]:
    """Undo a rollback that is worse, unless `spared` is None, and return the lines of the error."""
    before = {name: service["Spec"] for name, service in state.services.items()}
    good = history.find_last_success(state.history)
    command = f"swarm rollback -p {state.stack} {good.number}"
    advice = [f"`{command}` goes forward again."] if good.kept and not is_repair else []
    if (move.is_refuted or move.site_is_doubtful) and spared is not None and move.rollout.list_specs():
        if forward := retreat.go_forward(state.stack, move, [before], spared):
            recorder.is_whole = is_repair or forward.error is None
            recorder.aftermath = history.FORWARD if is_repair else ""
            hint = "To keep the old version although the site fails, give the rollback that deployment's number."
            return ["the rollback is undone", *describe_forward(move, forward), *(advice if forward.error else [hint])]
        retreat.tell("The newer version is no better. Rolling back again.")
        present = read_deployed(retreat.access, state.stack)
        move = retreat.move(*prepare_rollback(retreat.access.client, present, kept, retreat.options.uses_key, spared))
    if move.error is not None:
        return [str(move.error), *advice]
    retreat.finish(move)
    if is_repair:
        recorder.is_whole, recorder.aftermath = True, history.DOWN if move.site_is_doubtful else ""
    return ["the services are rolled back", *move.lines, *advice]


def _require_merged_files(retreat: Retreat, stack: str, restored: list[Service]) -> None:
    """Raise ClientError if a merged folder lacks the restored files. Those that a task has changed may stay."""
    wanted = merges.collect_wanted_versions([service["Spec"] for service in restored])
    state = read_deployed(retreat.access, stack)
    found = folder_reading.read_volume_files(retreat.access.client, state, wanted)
    files = {volume: replace(it, conflicts=[]) for volume, it in found.items()}
    if missing := list(merges.describe_missing_files(wanted, replace(state, volume_files=files))):
        raise ClientError("\n".join(["the services are rolled back, but not all of their files", *missing]))


def _list_withdrawn_images(plan: Plan) -> list[str]:
    """Return the images that the user takes back, so that `swarm deploy --min-age` does not bring them again."""
    pairs = [(image_of(spec_of(it.current)), image_of(it.spec)) for it in plan.services.values()]
    return sorted({old for old, new in pairs if old != new and "@" in old})


def _missing_images(services: Services, plan: Plan) -> Iterator[Finding]:
    """A service that stops first would stay down."""

    def images(spec: ServiceSpec | None) -> set[str]:
        return {image_of(spec), *list_folder_images(spec)}

    needed = {image for it in plan.services.values() for image in images(it.spec) - images(spec_of(it.current))}
    for image in (it for it in sorted(needed) if not is_available(services.client_for(it), it)):
        remedy = "Log in to its registry, or deploy that commit again."
        absence = describe_absence(services.client_for(image), image)
        yield Finding(NO_IMAGE, image, f"{absence}, and it cannot be pulled", remedy)


def _list_needing_logins(plan: Plan) -> list[DeclareService]:
    """Return the services that are new or change their registry. The others keep credentials that are known to work."""
    changes = plan.services.values()
    return [it for it in changes if not (it.current and stays_on_registry(image_of(it.spec), dict(it.current["Spec"])))]

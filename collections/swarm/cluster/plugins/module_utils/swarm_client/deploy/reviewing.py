"""The checks of a deployment's plan. They run for each preview, and under the lock of each run."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from dataclasses import dataclass
from functools import partial

from ..api import caller
from ..api.client import Client
from ..api.errors import ClientError
from ..resources import history, repositories
from ..resources.service import Services
from ..rules.grants import is_about_access, read_advised_grant
from .changes import Plan
from .checking import advise_one_grant, find_cluster_refusals, find_hidden_externals
from .checks import ancestry, databases, former_name, machine, mounted_env, neighbours, variables
from .data import new_volumes
from .data.outer_folders import review_outer_folders
from .desired import Desired, Options
from .image import lost, platforms
from .plan import selection
from .plan.planning import check_label_levels
from .rollout.fetching import NewImages, find_failed_pulls, find_forbidden_images, review_taken_images
from .state import State


@dataclass(frozen=True)
class Review:
    """What a check may read. It may add notes and warnings to `plan`."""

    client: Client
    services: Services
    desired: Desired
    state: State
    options: Options
    plan: Plan


Check = Callable[[Review], Iterable[str]]
"""Returns its refusals."""


def _uses_key(review: Review) -> bool:
    return bool(review.state.manager and review.state.level >= caller.LEVEL and caller.read_access_key(review.client))


def _check_neighbours(review: Review) -> list[str]:
    neighbours.review_neighbours(review.desired, review.state, review.options, review.plan)
    review_outer_folders(review.desired, review.state, review.plan)
    if (unseen := neighbours.describe_unchecked_paths(review.desired, review.state, review.plan)) and _uses_key(review):
        review.plan.warnings += unseen
    return []  # it adds them to the plan


def _ask_cluster(review: Review) -> list[str]:
    desired, state, plan = review.desired, review.state, review.plan
    refusals = find_cluster_refusals(review.client, plan, desired.prefix_place) if state.manager else []
    if not refusals or any("is not known" in text for text in refusals):  # an older agent's words
        refusals = check_label_levels(desired, state, plan) or refusals
    if refusals and desired.stack_file and not review.options.lenient and not _uses_key(review):
        plan.warnings += refusals  # the real request decides: it accepts a service whose tasks cannot start
        return []
    return refusals


def _check_databases(review: Review) -> list[str]:
    if review.desired.stack_file or not review.state.manager:
        return []
    found = databases.find_refusals(review.services, review.state, review.plan, review.options.allow_database_change)
    return [review.desired.prefix_place(short, "Image", text) for short, text in found]


def _find_further_needs(review: Review, refusals: list[str]) -> list[str]:
    """Return what else the key lacks for a plan that is refused already. The cluster's other objections to an
    incomplete plan would mislead."""
    named = set(map(read_advised_grant, refusals)) - {""}
    try:
        found = find_cluster_refusals(review.client, Plan(review.plan.changes), review.desired.prefix_place)
    except ClientError:  # the first refusals matter
        return []
    return [text for text in found if is_about_access(text) and read_advised_grant(text) not in named]


CHECKS: list[Check] = [
    _check_neighbours,
    lambda it: selection.find_refusals(it.desired, it.state, it.plan),
    lambda it: [] if it.options.lenient else find_hidden_externals(it.client, it.desired, it.state, it.plan),
    lambda it: former_name.find_refusals(it.desired, it.state, it.plan),
    lambda it: review_taken_images(it.desired, it.plan),
    lambda it: find_failed_pulls(it.services, it.desired, it.state, it.options),
    lambda it: find_forbidden_images(it.services, it.desired, it.state, it.options),
]
"""All of them run, and their refusals hold in check mode too."""

LOSS_CHECKS: list[Check] = [
    _check_databases,
    lambda it: ancestry.find_refusals(it.desired, it.state, it.options, it.plan),
    lambda it: variables.review_variables(it.desired, it.state, it.options, it.plan),
    lambda it: mounted_env.find_refusals(it.desired, it.state, it.options, it.plan),
    lambda it: machine.find_refusals(
        it.desired, it.state, it.options, it.plan, partial(history.read_deployed_services, it.client)
    ),
]
"""The same for checks that only ask for consent. The plan is complete, so the cluster's checks still run."""

CLUSTER_CHECKS: list[Check] = [
    _ask_cluster,
    lambda it: new_volumes.find_refusals(it.desired, it.state, it.plan),
    lambda it: platforms.review_platforms(it.desired, it.state, it.options, it.plan),
    lambda it: lost.find_refusals(it.services, it.desired, it.state, it.plan),
    lambda it: NewImages(it.services, it.desired, it.state, it.plan).find_refusals(),
]
"""Each runs only if nothing else is refused yet. In check mode they warn: earlier tasks may remove the causes."""


def check_plan(review: Review, warnings: list[str]) -> None:
    """Add the plan's warnings to `warnings`. Raises ClientError with its refusals."""
    desired, options, plan = review.desired, review.options, review.plan
    is_foreign = not repositories.is_same(options.origin, review.state.history)
    if is_foreign and not options.take_over and not desired.stack_file:
        plan.warnings.clear()  # they would advise changes to another project's stack
    for check in CHECKS:
        plan.refusals += check(review)
    if plan.refusals and _uses_key(review):
        plan.refusals += _find_further_needs(review, plan.refusals)
    refusals = list(plan.refusals)
    for check in LOSS_CHECKS:
        plan.refusals += check(review)
    plain = plan.refusals[len(refusals) :]  # they quote no value, and a mask in their own words would reveal one
    for check in CLUSTER_CHECKS:
        refusals = refusals or list(check(review))
    values = desired.variables.get("confidential", {})
    refusals = [text if text in plain else variables.mask_values(text, values) for text in (*plan.refusals, *refusals)]
    warnings += [variables.mask_values(text, values) for text in plan.warnings]
    if options.lenient and not plan.refusals:
        warnings += [f"the cluster would refuse this now: {text}" for text in refusals]
    elif refusals:
        _drop_image_warnings(review.services, refusals, warnings)
        raise ClientError("\n".join([*dict.fromkeys(refusals), *advise_one_grant(review.client, refusals)]))


def _drop_image_warnings(services: Services, refusals: list[str], warnings: list[str]) -> None:
    """Remove the warnings about rejected images, which no host will run. Keep hints about credentials."""
    obsolete = dict(pair for image, pair in services.unresolved.items() if any(image in text for text in refusals))
    warnings[:] = filter(None, [obsolete.get(text, text) for text in warnings])

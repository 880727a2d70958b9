"""Keeps the services of one tag on one digest. No I/O.

A service that joins a tag gets the digest that the stack runs. If one service of a tag gets a newer digest, all do.
A stack may have two digests of a tag from earlier deployments. Only --pull joins those, because nothing tells which
one the user wants.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from dataclasses import dataclass

from ...api.parts import image_of, labels_of
from ...api.schema import Service, ServiceSpec
from ...resources.service_values import image_name
from ...resources.stack import IMAGE_LABEL
from ...rules.findings import Finding, Severity
from ...rules.words import join_names
from .. import progress
from ..changes import UNCERTAIN_IMAGE
from ..desired import Desired, Options
from ..state import Image, State


@dataclass(frozen=True)
class Tag:
    """Services are by their names in the file. `users` are all that have this tag in the files.

    `present` has the digest of each user that is deployed with it. `leading` has those that decide what a new user
    gets: of the servers, or else of the jobs, which no rollback takes back, or else of services that leave the tag.
    If no service has the tag, `departed` has the digests that the services had before `down`."""

    name: str
    users: list[str]
    present: dict[str, str]
    leading: dict[str, str]
    departed: dict[str, str]

    @property
    def is_split(self) -> bool:
        return len(set(self.leading.values())) > 1


def list_tags(desired: Desired, state: State) -> list[Tag]:
    """Return the tags that the project pulls. A digest in a file is an order, so that service belongs to no tag."""
    whole, users = desired.whole or desired, dict[str, list[str]]()
    for short, given in whole.services.items():
        if not whole.steps[short]["build"] and "@" not in given["image"]:
            users.setdefault(image_name(given["image"]), []).append(short)
    return [_describe_tag(name, shorts, state) for name, shorts in users.items()]


def _describe_tag(name: str, users: list[str], state: State) -> Tag:
    services = {state.to_short_name(full): it for full, it in state.services.items() if _is_pinned_to(it["Spec"], name)}
    digests = {short: _read_digest(image_of(it["Spec"])) for short, it in services.items()}
    present = {short: digests[short] for short in users if short in digests}
    servers = {short: digest for short, digest in present.items() if not _has_ended(services[short], state)}
    others = {short: digest for short, digest in digests.items() if not _has_ended(services[short], state)}
    gone = {state.to_short_name(full): it for full, it in state.departed.items() if _is_pinned_to(it["Spec"], name)}
    departed = {} if digests else {short: _read_digest(image_of(it["Spec"])) for short, it in gone.items()}
    return Tag(name, users, present, servers or present or others or digests, departed)


def _is_pinned_to(spec: ServiceSpec, name: str) -> bool:
    image = image_of(spec)
    return "@" in image and image_name(image) == name and "@" not in labels_of(spec).get(IMAGE_LABEL, "")


def _has_ended(service: Service, state: State) -> bool:
    is_done = progress.judge_outcome(service, state.list_tasks(service)) == progress.READY
    return progress.CRON_LABEL not in labels_of(service) and (is_done or progress.runs_once(service))


def _read_digest(image: str) -> str:
    return image.partition("@")[2]


def _pulls(short: str, desired: Desired, options: Options) -> bool:
    """Return whether the command or the file asks for what the service's tag means now."""
    step = desired.steps[short]
    is_ordered = options.min_age is None and (options.resolve_image == "always" or step["pull"])
    return is_ordered or step.get("never_pulls", False)


def list_joiners(tag: Tag, desired: Desired, state: State, options: Options) -> list[str]:
    """Return the services that are new to a tag whose digest the stack knows, and so must not ask for the newest."""
    is_known = tag.leading or (tag.departed and not desired.stack_file)
    deployed = (it for it in tag.users if it in desired.services and is_known and options.resolve_image != "never")
    new = (it for it in deployed if image_name(image_of(state.find_spec(it))) != tag.name)
    return [short for short in new if not _pulls(short, desired, options)]


def choose_digests(
    tag: Tag, desired: Desired, state: State, options: Options, images: Mapping[str, Image]
) -> dict[str, str]:
    """Return the digests that the tag's services take from each other. `images` lacks the joiners."""
    users = [short for short in tag.users if short in desired.services]
    chosen = {short: _read_digest(images[short].reference) for short in users if short in images}
    moved = [short for short, digest in chosen.items() if digest and digest != tag.present.get(short)]
    if not moved:
        known = tag.leading or tag.departed
        return {short: known.get(short) or min(known.values()) for short in users if short not in images}
    local = [short for short in users if chosen.get(short) and desired.steps[short].get("never_pulls")]
    first = min(local or moved, key=lambda short: (short not in tag.leading, short not in state.updates))
    followers = [short for short in users if chosen.get(short) != chosen[first]]
    if options.min_age is not None:  # the digest that is old enough may be older than the one that a service has
        last = {short: image_of(state.find_last_spec(short)) for short in users}
        followers = [short for short in followers if short not in state.updates or last[short] == last[first]]
    return dict.fromkeys(followers, chosen[first])


def check_tags(desired: Desired, state: State, options: Options) -> Iterator[Finding]:
    """Yield a refusal if the deployment would split a tag, or would have to guess which of two digests is meant."""
    for tag in list_tags(desired, state):
        wanted = {it: _read_digest(state.images[it].reference) for it in tag.users if it in desired.services}
        changed = {short: digest for short, digest in wanted.items() if digest and digest != tag.present.get(short)}
        new_digests = set(changed.values()) - set(tag.leading.values())
        omitted = [short for short in tag.present if short not in desired.services]
        if left_behind := [short for short in omitted if new_digests - {tag.present[short]}]:
            fact = f"{join_names(list(changed))} would get another build of {tag.name} than {join_names(left_behind)}"
            yield Finding(UNCERTAIN_IMAGE, tag.name, fact, f"Also name {', '.join(left_behind)}.", Severity.ERROR)
        elif tag.is_split:
            yield from _check_split_tag(tag, list(changed), desired, state, options)


def _check_split_tag(
    tag: Tag, changed: list[str], desired: Desired, state: State, options: Options
) -> Iterator[Finding]:
    builds = ", ".join(f"{short} runs {digest[:19]}" for short, digest in tag.leading.items())
    fact = f"the stack has several builds of {tag.name}: {builds}"
    remedy = "To give all of them the newest build, deploy once with --pull (pull in Ansible)."
    if unasked := [short for short in changed if not _pulls(short, desired, options) and short not in state.updates]:
        fact += f". Nothing tells which one {join_names(unasked)} should get"
        yield Finding(UNCERTAIN_IMAGE, tag.name, fact, remedy, Severity.ERROR)
    elif not changed:
        yield Finding(UNCERTAIN_IMAGE, tag.name, fact, remedy)

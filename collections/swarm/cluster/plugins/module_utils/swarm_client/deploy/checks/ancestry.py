"""Stops a deployment of an older commit than the one that runs, such as that of a slow pipeline. No I/O.

A shallow clone knows little more than its commit's parents, time and branch. The history keeps this *lineage* of each
deployment, and together they often show how two commits are related. If they do not, only the times are left.
"""

from __future__ import annotations

from ...api.answers import Json
from ...resources import repositories
from ...resources.repositories import commit_of, is_partial
from ..changes import Plan
from ..desired import Desired, Options
from ..state import State

ALLOW_OLDER = "--allow-older (allow_older in Ansible)"
_COMPLETE = ("succeeded", "submitted", "found")


def running_entry(state: State) -> Json:
    """The last deployment or rollback that has reached its services; {} if there is none, or the stack is down."""
    complete = [entry for entry in state.history if entry["Result"] in _COMPLETE]
    return complete[-1] if complete and state.services else {}


def is_new_commit(origin: Json, state: State) -> bool:
    """Whether the history needs this commit even if no service changes. It may revert one that is still on its way."""
    running = running_entry(state)
    completes = is_partial(running) and not is_partial(origin)
    return completes or commit_of(origin) not in ("", commit_of(running))


def refusals(desired: Desired, state: State, options: Options, plan: Plan) -> list[str]:
    """Adds a warning instead if the user allows the commit, or if it may be on another line of development."""
    origin, running = options.origin, running_entry(state)
    ours, theirs = commit_of(origin), commit_of(running)
    if desired.stack_file or not ours or not repositories.is_same(origin, state.history):
        return []
    commit = _Commit(origin, state.history)
    unfinished = [entry for entry in state.history if entry["Number"] > running.get("Number", 0)]
    plan.warnings += [
        f"deployment {entry['Number']} of the later commit {commit_of(entry)} did not succeed. Its migrations may have "
        f"run, and services that have it go back to commit {ours}."
        for entry in unfinished[-1:]
        if commit.precedes(commit_of(entry))
    ]
    if theirs in ("", ours) or commit.follows(theirs):
        return []
    runs = f"commit {theirs}, which stack {state.stack} runs"
    if commit.precedes(theirs):
        finding = f"commit {ours} is an ancestor of {runs}"
    elif not commit.is_older_than(theirs):
        return []
    elif commit.may_precede(theirs):
        finding = (
            f"commit {ours} is probably an ancestor of {runs}. This is a guess: it is older and on the same branch, "
            f"but this clone lacks the commits between them. A full, current clone can tell"
        )
    else:
        plan.warnings.append(f"commit {ours} is older than {runs}, but it is not known to be its ancestor")
        return []
    if options.allow_older:
        plan.warnings.append(finding)
        return []
    same = (origin["Commit"], ours) if is_partial(origin) else (origin["Commit"],)
    kept = [entry["Number"] for entry in state.history if entry["Kept"] and entry["Commit"] in same]
    back = f"deploy with {ALLOW_OLDER}; `swarm rollback` cannot restore this one, which the history does not keep"
    if kept:
        back = f"run `swarm rollback {kept[-1]}`, or deploy with {ALLOW_OLDER}"
    return [f"{finding}.\nDeploy the newest commit. To go back on purpose, {back}."]


class _Commit:
    """How the origin's commit relates to deployed ones, as far as its clone and the history know."""

    def __init__(self, origin: Json, entries: list[Json]) -> None:
        self._origin, self._ours = origin, commit_of(origin)
        self._lineages = {commit_of(entry): entry["Lineage"] for entry in entries if entry.get("Lineage")}
        self._ancestors = {self._ours: set(origin["Ancestors"])}
        for entry in (it for it in entries if it.get("Lineage")):
            self._ancestors.setdefault(commit_of(entry), set()).update(entry["Lineage"]["Ancestors"])

    def _reached_from(self, commit: str) -> set[str]:
        """The commit and all its known ancestors."""
        reached, due = {commit}, [commit]
        while due:
            found = self._ancestors.get(due.pop(), set()) - reached
            reached |= found
            due += found
        return reached

    def follows(self, commit: str) -> bool:
        """Whether ours is known to descend from it."""
        return commit in self._reached_from(self._ours)

    def precedes(self, commit: str) -> bool:
        """Whether ours is known to be its ancestor."""
        earlier = self._reached_from(commit)
        return commit != self._ours and not earlier.isdisjoint([self._ours, *self._origin.get("Descendants", ())])

    def is_older_than(self, commit: str) -> bool:
        """By the committers' clocks."""
        return bool(self._origin["Lineage"]["Time"] < self._lineages.get(commit, {}).get("Time", 0))

    def may_precede(self, commit: str) -> bool:
        """Whether both are on one branch, and nothing shows that they have diverged, as after a force-push."""
        branch = self._origin["Lineage"]["Branch"]
        have_diverged = not self._reached_from(commit).isdisjoint(self._reached_from(self._ours))
        is_same_branch = bool(branch) and branch == self._lineages[commit]["Branch"]
        return is_same_branch and not have_diverged and commit not in self._origin["Others"]

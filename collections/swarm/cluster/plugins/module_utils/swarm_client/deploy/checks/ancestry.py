"""Stops a deployment whose commit lacks the one that runs, as that of a slow pipeline or a stale clone does. No I/O.

A shallow clone knows little more than its commit's parents, time and branch. The history keeps this *lineage* of each
deployment, and together they often show how two commits are related. If they do not, only the times are left.
"""

from __future__ import annotations

from ...api.answers import Json
from ...resources import repositories
from ...resources.repositories import is_partial, read_commit
from ..changes import Plan
from ..desired import Desired, Options
from ..state import State

ALLOW_OLDER = "--allow-older (allow_older in Ansible)"
COMPLETE = ("succeeded", "submitted", "found")


def find_running_entry(state: State, service: str = "") -> Json:
    """Return the last complete deployment or rollback of the stack, or of one service.

    Returns {} if there is none, or if the stack is down."""
    complete = [entry for entry in state.history if entry["Result"] in COMPLETE]
    complete = [it for it in complete if not service or it.get("Restores") or repositories.has_deployed(it, service)]
    return complete[-1] if complete and state.services else {}


def is_new_commit(origin: Json, state: State) -> bool:
    """Return whether the history needs this commit even if no service changes.

    The commit may revert another commit whose deployment has not started yet."""
    running = find_running_entry(state)
    completes = is_partial(running) and not is_partial(origin)
    return completes or read_commit(origin) not in ("", read_commit(running))


def find_refusals(desired: Desired, state: State, options: Options, plan: Plan) -> list[str]:
    """Return a refusal for each running commit that the new commit lacks.

    Adds a warning instead if the user allows the commit, or if it may be on another line of development."""
    origin, running = options.origin, find_running_entry(state)
    ours = read_commit(origin)
    if desired.stack_file or not ours or not repositories.is_same(origin, state.history):
        return []
    commit = _Commit(origin, state.history)
    unfinished = [entry for entry in state.history if entry["Number"] > running.get("Number", 0)]
    plan.warnings += [
        f"deployment {entry['Number']} of the later commit {read_commit(entry)} did not succeed. "
        f"Its migrations may have "
        f"run, and services that run that commit go back to commit {ours}."
        for entry in unfinished[-1:]
        if commit.precedes(read_commit(entry))
    ]
    entries = [find_running_entry(state, short) for short, change in plan.services.items() if change.current]
    by_commit = {read_commit(entry): entry for entry in (*entries, running)}
    return [text for entry in by_commit.values() for text in _compare_commit(commit, entry, state, options, plan)]


def _compare_commit(commit: _Commit, running: Json, state: State, options: Options, plan: Plan) -> list[str]:
    origin = options.origin
    ours, theirs = read_commit(origin), read_commit(running)
    if theirs in ("", ours) or commit.follows(theirs):
        return []
    runs = f"commit {theirs}, which stack {state.stack} runs"
    if commit.precedes(theirs):
        finding = f"commit {ours} is an ancestor of {runs}"
    elif commit.is_older_than(theirs) and commit.may_precede(theirs):
        finding = (
            f"commit {ours} is probably an ancestor of {runs}. This is a guess: it is older and on the same branch, "
            f"but this clone lacks the commits between them. Use a full, up-to-date clone for an exact check"
        )
    elif commit.lacks(theirs):
        finding = f"commit {ours} does not contain {runs}"
        if commit.shares_branch(theirs) and theirs not in origin["Rewritten"] and not options.allow_older:
            return [_explain_divergence(finding, running)]
        plan.warnings.append(finding)
        return []
    else:
        if commit.is_older_than(theirs):
            plan.warnings.append(f"commit {ours} is older than {runs}, but it is not known to be its ancestor")
        return []
    if options.allow_older:
        plan.warnings.append(finding)
        return []
    return [_explain_age(finding, origin, state)]


def _explain_divergence(finding: str, running: Json) -> str:
    return (
        f"{finding}, so the changes of deployment {running['Number']} by {running['User']} would be lost.\n"
        f"Pull that commit, and deploy again. To replace it on purpose, as after a rebase, deploy with {ALLOW_OLDER}."
    )


def _explain_age(finding: str, origin: Json, state: State) -> str:
    same = (origin["Commit"], read_commit(origin)) if is_partial(origin) else (origin["Commit"],)
    kept = [entry["Number"] for entry in state.history if entry["Kept"] and entry["Commit"] in same]
    back = f"deploy with {ALLOW_OLDER}; `swarm rollback` cannot restore this commit, which the history does not keep"
    if kept:
        back = f"run `swarm rollback {kept[-1]}`, or deploy with {ALLOW_OLDER}"
    return f"{finding}.\nDeploy the newest commit. To go back on purpose, {back}."


class _Commit:
    """How the origin's commit relates to deployed ones, as far as its clone and the history know."""

    def __init__(self, origin: Json, entries: list[Json]) -> None:
        self._origin, self._ours = origin, read_commit(origin)
        self._lineages = {read_commit(entry): entry["Lineage"] for entry in entries if entry.get("Lineage")}
        self._ancestors = {self._ours: set(origin["Ancestors"])}
        for entry in (it for it in entries if it.get("Lineage")):
            self._ancestors.setdefault(read_commit(entry), set()).update(entry["Lineage"]["Ancestors"])

    def _collect_ancestors(self, commit: str) -> set[str]:
        """Return the commit and all its known ancestors."""
        reached, due = {commit}, [commit]
        while due:
            found = self._ancestors.get(due.pop(), set()) - reached
            reached |= found
            due += found
        return reached

    def follows(self, commit: str) -> bool:
        """Return whether our commit is known to descend from `commit`."""
        return commit in self._collect_ancestors(self._ours)

    def precedes(self, commit: str) -> bool:
        """Return whether our commit is known to be an ancestor of `commit`."""
        earlier = self._collect_ancestors(commit)
        return commit != self._ours and not earlier.isdisjoint([self._ours, *self._origin.get("Descendants", ())])

    def lacks(self, commit: str) -> bool:
        """Return whether the clone shows enough of the past to rule out that ours descends from a commit."""
        since = self._origin.get("CompleteSince")
        if since is not None:
            return not since or since < self._lineages.get(commit, {}).get("Time", 0)
        parents, seen, due = self._origin.get("Parents", {}), self._collect_ancestors(commit), [self._ours]
        while due:  # each line of a shallow clone must end at an ancestor of that commit
            if (known := parents.get(due.pop())) is None:
                return False
            due += [it for it in known if it not in seen]
            seen.update(known)
        return True

    def shares_branch(self, commit: str) -> bool:
        """Return whether a commit was deployed from the branch that ours is on."""
        branch = self._origin["Lineage"]["Branch"]
        return bool(branch) and branch == self._lineages.get(commit, {}).get("Branch")

    def is_older_than(self, commit: str) -> bool:
        """Return whether our commit is older than `commit`, by the committers' clocks."""
        return bool(self._origin["Lineage"]["Time"] < self._lineages.get(commit, {}).get("Time", 0))

    def may_precede(self, commit: str) -> bool:
        """Return whether both are on one branch, and nothing shows that they have diverged, as after a force-push."""
        have_diverged = not self._collect_ancestors(commit).isdisjoint(self._collect_ancestors(self._ours))
        return self.shares_branch(commit) and not have_diverged and commit not in self._origin["Others"]

"""Base for declarative modules: read, plan, apply and read again, with check mode and retries on conflict.

A module subclasses `Declaration`, implements one method per state, and records each change before making it.
`run_and_exit` builds the result. In check mode, a host may lack the agent or cluster that an earlier task would
have created. Reads then return an empty value instead of failing.
"""

from __future__ import annotations

from ..api.client import Client
from ..api.errors import ApiError, ClientError, Unreachable
from ..api.polling import TimedOut, until
from ..rules.label_rules import IGNORED
from ..rules.label_table import TABLE

ATTEMPTS = 10


class Access:
    """Reads a cluster and waits for it. With `check`, the cluster need not exist yet."""

    def __init__(self, client, check, wait_timeout):
        self.client = client
        self.check = check
        self.wait_timeout = wait_timeout

    def ask(self, path, nothing=None, **query):
        """Send a GET request. In check mode, return `nothing` if there is no agent or no cluster yet."""
        try:
            return self.client.get(path, **query)
        except (Unreachable, ApiError) as error:
            if self.check and error.no_cluster:
                return nothing
            raise

    def named(self, path, name):
        """Return the object with exactly this name from the list at `path`, or None."""
        found = self.ask(path, [], filters={"name": {name: True}})
        return next((item for item in found if (item.get("Spec") or item).get("Name") == name), None)

    def wait_until(self, ask, subject):
        """Poll until `ask` returns (True, observation). On timeout, the error includes the last observation."""
        try:
            return until(ask, self.wait_timeout)
        except TimedOut as error:
            last = error.last if isinstance(error.last, str) else "; ".join(map(str, error.last)) or "nothing"
            raise ClientError(f"{subject} after {self.wait_timeout} s; last seen: {last}") from None


class Declaration(Access):
    """Holds the parameters, the client and the recorded changes: `actions`, and `before` and `after` for the diff."""

    def __init__(self, module):
        client = Client(module.params["socket"], module.params["timeout"])
        super().__init__(client, module.check_mode, module.params.get("wait_timeout"))
        self.module = module
        self.params = module.params
        self.actions = []
        self.before = {}
        self.after = {}
        self.warnings = []

    def note(self, action, before=None, after=None):
        """Record a change. In check mode, record the change that would be made."""
        self.actions.append(action)
        self.before.update(before or {})
        self.after.update(after or {})

    def warn_about_labels(self, place):
        """Warn about each name in the option `labels` that has no effect there. Most of Docker's calls cannot carry
        a warning, and check mode makes none."""
        verdicts = (TABLE.judge(str(name), place) for name in self.params["labels"] or ())
        self.warnings += [IGNORED + verdict.text for verdict in verdicts if verdict is not None]

    def retry(self, attempt):
        """Call `attempt`, and retry up to ATTEMPTS calls in total if the update conflicts with another one."""
        for count in range(ATTEMPTS):
            noted = list(self.actions), dict(self.before), dict(self.after)
            try:
                return attempt()
            except ApiError as error:
                if not error.conflict or count + 1 == ATTEMPTS:
                    raise
                self.actions, self.before, self.after = noted
        raise AssertionError("not reached")

    def wait_for_level(self):
        """Wait until the cluster has this agent's feature level, if all nodes allow it. The leader raises it a moment
        after the last upgrade. With an older node, the next request gets the cluster's own refusal."""

        def ask():
            found = self.client.get("/swarm-agent/v1/level")
            is_held = any(node["Level"] < found["Agent"] for node in found.get("Nodes") or [])
            return is_held or found["Cluster"] >= found["Agent"], f"level {found['Cluster']}"

        try:
            self.wait_until(ask, "the cluster has not raised its feature level")
        except ApiError as error:
            if error.status != 404:
                raise
            raise ClientError("this host's agent is too old for that; upgrade it with playbooks/upgrade.yml") from None

    def guard_cluster(self, wanted):
        """Raise ClientError if this host manages a cluster other than `wanted`."""
        if not wanted:
            return
        swarm = (self.ask("/info", {}) or {}).get("Swarm") or {}
        found = (swarm.get("Cluster") or {}).get("ID")
        if found and found != wanted:
            raise ClientError(
                f"this host manages cluster {found}, not {wanted}: nothing was changed. Use a manager of {wanted}."
            )

    def result(self):
        """Return extra values for the module's result. Called after the work is done."""
        return {}


def _warn(module, declaration):
    for warning in dict.fromkeys(declaration.warnings):
        module.warn(warning)


def run_and_exit(module, declaration, work):
    """Run `work`, then exit the module with its result or error."""
    try:
        work()
        result = declaration.result()
    except (ClientError, ValueError) as error:
        _warn(module, declaration)  # a warning often names the cause
        module.fail_json(
            msg=str(error),
            actions=declaration.actions,
            diff={"before": declaration.before, "after": declaration.after},
        )
    _warn(module, declaration)
    module.exit_json(
        changed=bool(declaration.actions),
        actions=declaration.actions,
        diff={"before": declaration.before, "after": declaration.after},
        **result,
    )

"""The data's part of `swarm rollback --with-data`. No service runs while its data and its image do not fit."""

from __future__ import annotations

from swarm_cli.output import Output
from swarm_cli.session import Session
from swarm_client.api import caller
from swarm_client.api.errors import ClientError
from swarm_client.deploy.changes import Plan
from swarm_client.deploy.rollback import NO_DATA_CHANGES
from swarm_client.deploy.scaling import plan_scale
from swarm_client.operations import returning_data
from swarm_client.operations.volume_restore import run_restore
from swarm_client.resources.backup_jobs import JobFailed, Jobs
from swarm_client.resources.origins import Entry

from .changing import Changing
from .scaling import Scaling
from .stack import Stack


class DataReturn:
    """The methods raise ClientError."""

    def __init__(self, session: Session, stack: Stack, changing: Changing, entry: Entry, number: int) -> None:
        """`entry` has the services of deployment `number`."""
        caller.require_administrator(stack.client, "`swarm rollback --with-data`")
        self._output: Output = session.output
        self._changing, self._scaling = changing, Scaling(session, stack, changing)
        self._jobs = Jobs(stack.client, tell=self._output.line)
        self._command = f"swarm rollback -p {stack.name} {number} --with-data"
        self.restores = returning_data.plan_restores(self._jobs, changing.state, entry, number)
        self._warnings = list(returning_data.warn_of_other_versions(changing.state, entry, number))
        self._stops = Plan()

    @property
    def services(self) -> set[str]:
        """The full names of the services whose volumes go back."""
        names = {name for restore in self.restores for name in restore.volumes}
        return {user for it in self._changing.state.volumes if it["Name"] in names for user in it["Services"]}

    def add_to_plan(self, plan: Plan) -> None:
        state = self._changing.state
        stopping = returning_data.list_services_to_stop(state, plan, self.restores)
        self._stops = plan_scale(state, dict.fromkeys(stopping, 0), {})
        plan.findings += self._stops.errors
        if not self.restores:
            plan.notes.append("The last rollback has already restored these backups.")
        else:
            plan.notes.remove(NO_DATA_CHANGES)
            plan.notes += [*returning_data.describe_restores(state, self.restores), *self._warnings]
            plan.notes += [f"These services stop until the data is back: {', '.join(stopping)}."] if stopping else []

    def run(self) -> None:
        """Stop the services, and restore the volumes. The rollback then starts the services."""
        is_untouched = True
        try:
            self._scaling.stop_services(self._stops)
            for restore in self.restores:
                run_restore(self._jobs, restore.name, restore.request, restore.plan)
                is_untouched = False
                self._output.line(f"{', '.join(restore.volumes)}: the backup is restored")
        except ClientError as error:
            start = f"swarm start -p {self._changing.state.stack}"
            other_way = f", or start the services on the present data with `{start}`"
            remedy = f"run `{self._command}` again{other_way if is_untouched and isinstance(error, JobFailed) else ''}"
            raise ClientError(f"{error}\nservices may be stopped", remedy=remedy) from None

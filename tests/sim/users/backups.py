"""The steps of users who back up and restore a project on two hosts. User.check_data has their invariant, number 11."""

import asyncio

from swarm_agent.manager.backups import projects
from swarm_agent.manager.backups.cluster_state import list_coverages
from swarm_agent.model.stack.releases import Release

from .backup_jobs import FILES
from .project import STACK, VOLUME
from .rules import require
from .sight import look
from .steps import Command, Repeat, Step, step
from .updates import Install, Publish, ReturnWithData, SetDefaultBackups, Update
from .user import TIMEOUT

EVERY_TWO_MINUTES = "*/2 * * * *"


def list_backups(cluster):
    return projects.list_sets(cluster.view, STACK, list_coverages(cluster.view))


@step
class BackUp(Command):
    async def execute(self, user):
        before = {found[VOLUME].job for found in list_backups(user.cluster)}
        act = await user.act(user.terminal.type("backup create", self.fault))
        is_new = any(found[VOLUME].job not in before for found in list_backups(user.cluster))
        require(act.result.code or is_new, 1, "exit code 0, but there is no new backup")
        require(act.result.code == 0 or not act.is_undisturbed, 6, "a backup has failed")


@step
class AwaitSchedule(Step):
    async def run(self, user):
        count = len(list_backups(user.cluster))
        user.terminal.note("(the schedule's time comes)")
        await asyncio.sleep(135)
        require(len(list_backups(user.cluster)) > count, 1, "the schedule has made no backup of the project")


@step
class RestoreBackup(Command):
    """`age`: the number of newer backups."""

    age: int = 0

    @classmethod
    def draw(cls, rng):
        return cls(age=rng.randrange(3))

    async def execute(self, user):
        cluster = user.cluster
        if not (found := list_backups(cluster)[: self.age + 1]):
            return
        chosen, present = found[-1], set(cluster.ledger.entries[FILES])
        line = f"backup restore {chosen[VOLUME].job[:8]} --yes --timeout {TIMEOUT}"
        _data, schema, _format, files = cluster.saved[chosen[FILES].id]
        may_follow = bool(cluster.view.find(Release, open=STACK))
        act = await user.act(user.terminal.type(line, self.fault, as_admin=True), may_wait=True)
        had_run = act.before.runs(act.before.declared) and "/" in act.before.pages
        is_kept = present <= cluster.ledger.entries[FILES]
        if act.result.code == 0 and not (may_follow and "Following the same" in act.result.text):
            require(files <= cluster.ledger.entries[FILES], 1, "exit code 0, but files of the backup are missing")
            require((present - files).isdisjoint(cluster.ledger.entries[FILES]), 1, "exit code 0, but later files stay")
        if had_run and schema <= act.before.declared["web"].version.schema:
            is_refused = "--allow database" in act.result.error
            require(act.result.code == 0 or is_refused or not act.is_undisturbed, 6, "a restore has failed")
            require(act.after.replicas == act.before.replicas or not is_kept, 7, "a restore has left services stopped")
            require(act.after.runs(act.before.declared) or act.result.struck, 7, "the services do not run again")


@step
class LoseHostDuring(Step):
    """A host loses its power some seconds into a backup or a restore, and gets it back."""

    host: str = "host2"
    seconds: float = 0.0
    restores: bool = False
    lasts: int = 5

    @classmethod
    def draw(cls, rng):
        host, seconds = rng.choice(["host2", "host3"]), round(rng.random() * 5, 1)
        return cls(host=host, seconds=seconds, restores=rng.random() < 0.4, lasts=rng.choice([2, 20, 120]))

    async def run(self, user):
        cluster = user.cluster
        if self.restores and not list_backups(cluster):
            return

        async def cut():
            await asyncio.sleep(self.seconds)
            cluster.cut_power(self.host)
            await asyncio.sleep(self.lasts)
            cluster.hosts[self.host].mend()
            await asyncio.sleep(30)

        user.terminal.note(f"({self.host} loses its power after {self.seconds} s, for {self.lasts} s)")
        outage = asyncio.create_task(cut())
        line = f"backup restore --yes --timeout {TIMEOUT}" if self.restores else "backup create"
        act = await user.act(user.terminal.type(line, as_admin=True), may_wait=True)
        await outage
        user.rules.note_outage()
        if "Repeat the command" in act.result.error:
            await user.act(user.terminal.type(line, as_admin=True), may_wait=True)
        require(0 not in look(cluster).replicas.values(), 7, "a restore has left services stopped")


WEIGHTS = {BackUp: 4, RestoreBackup: 4, LoseHostDuring: 3, AwaitSchedule: 1, Publish: 2, ReturnWithData: 1, Repeat: 1}


def draw_backup_steps(rng):
    steps = [SetDefaultBackups(), Install(has_files=True, schedule=EVERY_TWO_MINUTES), BackUp()]
    for kind in rng.choices(list(WEIGHTS), list(WEIGHTS.values()), k=rng.randint(2, 5)):
        steps += [kind.draw(rng), *[Update()] * (kind is Publish)]
    return steps

"""The steps of users whose database gets a new version, which converts its data as it starts.

User.check_data has their invariant: no old version opens that data. No step here gives the consent for it.
"""

from .project import STACK, Flaw, Version
from .rules import require
from .steps import Command, Repeat, step
from .updates import Install, SetDefaultBackups, TakeDown
from .user import TIMEOUT

FIRST = "mariadb:11"


class _Release(Command):
    async def deploy(self, user):
        user.terminal.write("compose.yaml", user.installation.document)
        options = {"name": STACK, "mode": "compose", "file": "compose.yaml", "wait_timeout": TIMEOUT}
        return await user.act(self.choose(user, f"deploy --timeout {TIMEOUT}", "swarm_stack", **options), may_wait=True)

    async def execute(self, user):
        if user.installation is not None:
            await self.deploy(user)


@step
class UpgradeDatabase(_Release):
    """`ending` is "crash" for a version that exits after the conversion, or "missing" for one that no host gets."""

    ending: str = ""

    @classmethod
    def draw(cls, rng):
        return cls(ending=rng.choice(["", "crash", "crash", "missing"]))

    def prepare(self, user):
        if user.installation is not None:
            image = "-".join(filter(None, [f"mariadb:{11 + user.count()}", self.ending]))
            user.installation.document["services"]["db"]["image"] = image

    async def execute(self, user):
        if user.installation is None:
            return
        act = await self.deploy(user)
        had_run = "/" in act.before.pages and act.before.runs(act.before.declared)
        had_run = had_run and not act.before.declared["db"].image.endswith("-crash")  # it is up between two crashes
        if self.ending == "missing" and had_run and act.is_undisturbed:
            is_back = act.after.running.get("db") == act.before.running["db"]
            require(is_back, 3, "a database is down for an image that never started")


@step
class RevertDatabase(_Release):
    """The file names the first version again, as after `git revert`."""

    def prepare(self, user):
        if user.installation is not None:
            user.installation.document["services"]["db"]["image"] = FIRST


@step
class ReleaseWorker(_Release):
    """Deploy a new version of another service."""

    flaw: Flaw = Flaw.NONE

    @classmethod
    def draw(cls, rng):
        return cls(flaw=rng.choice([Flaw.NONE, Flaw.WORKER]))

    def prepare(self, user):
        if user.installation is not None:
            image = Version(user.count(), 0, frozenset({self.flaw}) - {Flaw.NONE}).image
            user.installation.document["services"]["worker"] = {"image": image, "command": "worker"}


@step
class RollBackDatabase(Command):
    """`swarm rollback` without --with-data, to deployment 1 if `is_to_first`."""

    is_to_first: bool = False

    @classmethod
    def draw(cls, rng):
        return cls(is_to_first=rng.random() < 0.5)

    async def execute(self, user):
        if user.installation is not None:
            line = f"rollback {'1 ' * self.is_to_first}--yes --timeout {TIMEOUT}"
            await user.act(user.terminal.type(line, self.fault), may_wait=True)


WEIGHTS = {UpgradeDatabase: 4, RollBackDatabase: 3, Repeat: 2, ReleaseWorker: 2, RevertDatabase: 1, TakeDown: 1}


def draw_database_steps(rng):
    kinds = rng.choices(list(WEIGHTS), list(WEIGHTS.values()), k=rng.randint(2, 4))
    backups = [SetDefaultBackups()] * (rng.random() < 0.3)
    return [Install(), *backups, UpgradeDatabase.draw(rng), *(kind.draw(rng) for kind in kinds)]

"""The steps of users who run other people's application, with what each must keep to. The numbers are rules.py's.

They have a project of their own, because nobody commits these versions.
"""

import asyncio
from dataclasses import dataclass, field

from swarm_agent.model.backup.default_backups import DefaultBackups
from tests.sim.answer_check_world import now

from .backup_jobs import FILES
from .project import PUBLISHED, STACK, VOLUME, Flaw
from .rules import list_advice, require
from .sight import look
from .steps import Command, Repeat, Step, step
from .user import TIMEOUT

MIN_AGE = 60  # seconds


@dataclass
class Installation:
    """`failed`: the versions that a deployment has seen to fail. `way_back`: the last advised rollback with data."""

    volumes: list[str]
    document: dict  # the compose file
    good: dict[int, object] = field(default_factory=dict)  # the version of each successful deployment
    failed: set = field(default_factory=set)
    interrupted: set = field(default_factory=set)  # bad ones, whose failure a fault may have hidden
    last: object = None  # the version before `down`
    way_back: str = ""


def _find_version(sight):
    return sight.declared["web"].version if "web" in sight.declared else None


def _has_default_backups(cluster):
    return any(it.is_on for it in cluster.view.all(DefaultBackups))


def _note_success(user, act):
    if act.new_entry is not None and act.new_entry.result == "succeeded":
        installation, version = user.installation, _find_version(act.after)
        if version not in list(installation.good.values())[-1:]:  # a deployment without changes spoils no advice
            installation.way_back = ""
        installation.good[act.new_entry.number] = version


@step
class Install(Step):
    """Deploy the application with its database. With `has_files`, it has a volume too, on another host."""

    has_files: bool = False
    has_site: bool = True
    schedule: str = ""  # of the database's backups; it needs default backups

    async def run(self, user):
        db = {"image": "mariadb:11", "command": "db", "volumes": ["data:/var/lib/mysql"]}
        web = {"image": PUBLISHED, "command": "web", "expose": [80]}
        web |= {"labels": {"swarm.http.host": "shop.test"}} if self.has_site else {}
        web |= {"depends_on": ["db"], "volumes": ["files:/files"] * self.has_files, "restart": "always"}
        db |= {"labels": {"swarm.backup.schedule": self.schedule}} if self.schedule else {}
        if self.has_files:
            web["labels"] = web.get("labels", {}) | db.get("labels", {})
            db["deploy"], web["deploy"] = ({"placement": {"constraints": [f"node.hostname==host{it}"]}} for it in "23")
            user.cluster.spawn(user.cluster.ledger.write())
        services = {name: it | {"healthcheck": {"test": "check"}} for name, it in (("db", db), ("web", web))}
        volumes = dict.fromkeys(["data", *["files"] * self.has_files])
        document = {"name": STACK, "services": services, "volumes": volumes}
        user.terminal.write("compose.yaml", document)
        user.installation = Installation([VOLUME, *[FILES] * self.has_files], document)
        act = await user.act(user.terminal.type(f"deploy --timeout {TIMEOUT}"))
        assert act.result.code == 0 or not _find_version(act.after).is_good, act.result.text
        _note_success(user, act)


@step
class SetDefaultBackups(Command):
    is_on: bool = True

    @classmethod
    def draw(cls, rng):
        return cls(is_on=rng.random() < 0.7)

    async def execute(self, user):
        options = {"state": "present", "password": "password"} if self.is_on else {"state": "absent"}
        line = "backup on --yes --password-file backups" if self.is_on else "backup off --yes"
        before = look(user.cluster)
        tasks = set(user.cluster.programs.processes) if before.runs(before.declared) and before.pages else set()
        act = await user.act(self.choose(user, line, "swarm_default_backups", as_admin=True, **options))
        require(act.result.code or _has_default_backups(user.cluster) == self.is_on, 1, "the setting is not stored")
        require(act.result.code == 0 or act.result.struck, 6, "default backups cannot be set")
        require(tasks <= set(user.cluster.programs.processes), 8, "default backups have restarted a task")


@step
class Publish(Step):
    """The tag moves. With `is_seen`, the daily check notices that, and enough time passes."""

    flaw: Flaw = Flaw.NONE
    is_seen: bool = True

    @classmethod
    def draw(cls, rng):
        flaws = [Flaw.NONE, Flaw.NONE, Flaw.DROP, Flaw.CRASH, Flaw.ERRORS, Flaw.DROP_AND_CRASH]
        return cls(flaw=rng.choice(flaws), is_seen=rng.random() < 0.8)

    async def run(self, user):
        flaws = frozenset(map(Flaw, self.flaw.split("_and_"))) - {Flaw.NONE}
        user.cluster.publisher.publish(user.count(), flaws)
        user.terminal.note(f"(the tag now means {user.cluster.publisher.versions[-1].image})")
        if self.is_seen:
            await user.terminal.type("image outdated --now")
            await asyncio.sleep(MIN_AGE)


@step
class BreakRegistry(Step):
    """The registry refuses the cluster's checks, or answers again."""

    async def run(self, user):
        user.cluster.publisher.is_down = not user.cluster.publisher.is_down
        user.terminal.note(f"(the registry is {'down' if user.cluster.publisher.is_down else 'up'})")


@step
class Update(Command):
    """The weekly job."""

    async def execute(self, user):
        if (installation := user.installation) is None:
            return
        cluster, publisher, began = user.cluster, user.cluster.publisher, now()
        counts = {name: len(cluster.snapshots[name]) for name in installation.volumes}
        started = len(cluster.programs.started)
        options = {"name": STACK, "mode": "compose", "file": "compose.yaml", "wait_timeout": TIMEOUT}
        line = f"deploy --timeout {TIMEOUT} --pull --min-age {MIN_AGE}s"
        act = await user.act(self.choose(user, line, "swarm_stack", pull=True, min_age=f"{MIN_AGE}s", **options))
        former, result = _find_version(act.before) or installation.last, act.result
        known = {former, *installation.good.values()}
        has_services = "web" in act.before.declared
        tried = {it.version for it in cluster.programs.started[started:] if it.program == "web"} - known
        require(not tried & installation.failed, 6, "a version that has failed is tried again", tried)
        require(all(now() - publisher.seen.get(it, now()) >= MIN_AGE for it in tried), 1, "a digest is too young")
        if tried and _has_default_backups(cluster):
            unsaved = [name for name, count in counts.items() if len(cluster.snapshots[name]) == count]
            require(not unsaved, 8, "a new image has started without a backup", unsaved)
        old_enough = [it for it in publisher.versions if began - publisher.seen.get(it, began) >= MIN_AGE]
        refused = installation.failed | installation.interrupted
        due = [it for it in old_enough if has_services and it not in refused and it.number > former.number][-1:]
        if result.code == 0:
            require(not (publisher.is_down and has_services), 1, "exit code 0, but the tag was not checked")
            version = _find_version(act.after)
            require(act.after.runs(act.after.declared), 1, "exit code 0, but the services do not run")
            require(version.is_good or version == former, 1, "exit code 0 for a bad version")
            is_up = "/" in act.after.pages or act.after.cut_off
            require(is_up or "/" not in act.before.pages, 1, "exit code 0, but the site is down")
            require(not due or version.number >= due[0].number, 1, "exit code 0, but a due version has not arrived")
        elif act.is_undisturbed and not publisher.is_down:
            self._judge_failure(user, act, tried, due)
        else:  # a good version fails too if its database loses its host
            installation.interrupted |= {it for it in tried if not it.is_good or result.has_lost_host}
        installation.way_back = next((it for it in list_advice(result.error) if "--with-data" in it), "") or (
            installation.way_back
        )
        _note_success(user, act)

    @staticmethod
    def _judge_failure(user, act, tried, due):
        installation, after = user.installation, act.after
        former = _find_version(act.before) or installation.last
        wanted = next(iter(tried or due), former)
        can_work = wanted.is_good and wanted.schema >= after.schema
        require(not can_work, 6, "a good version has failed")
        installation.failed |= tried
        if not tried or "/" not in act.before.pages or former != installation.good[max(installation.good)]:
            return
        if FILES in installation.volumes:  # nobody can tell whether the new image has converted them
            require("is not rolled back" in act.result.error, 9, "the error does not say what stays")
        if former.schema >= after.schema and FILES not in installation.volumes:
            require(_find_version(after) == former and "/" in after.pages, 3, "a bad version has not gone back")
        elif _has_default_backups(user.cluster):
            require("--with-data" in act.result.error, 3, "the error names no way back")


@step
class TakeDown(Step):
    async def run(self, user):
        if user.installation is not None:
            user.installation.last = _find_version(look(user.cluster)) or user.installation.last
            await user.act(user.terminal.type(f"down --yes --timeout {TIMEOUT}"))


@step
class ReturnWithData(Command):
    """Type the command that the last failed update has printed."""

    async def execute(self, user):
        if (installation := user.installation) is None or not installation.way_back:
            return
        line = f"{installation.way_back} --yes --timeout {TIMEOUT}"
        act = await user.act(user.terminal.type(line, self.fault, as_admin=True))
        good = installation.good[int(line.split()[3])]
        require(act.result.code == 0 or not act.is_undisturbed, 5, "the advised rollback with data has failed")
        if act.result.code == 0:
            has_returned = _find_version(act.after) == good and act.after.runs(act.after.declared)
            require(has_returned, 2, "a rollback with data has not restored its version", act.after.running)
            require("/" in act.after.pages, 1, "exit code 0, but the data does not fit the image")
            installation.failed |= {_find_version(act.before)} - {good, None}
            installation.way_back = ""
        _note_success(user, act)


WEIGHTS = {Publish: 6, Update: 6, ReturnWithData: 4, Repeat: 2, SetDefaultBackups: 1, BreakRegistry: 0.3, TakeDown: 0.7}


def draw_update_steps(rng):
    """Most publications are followed by an update, so that short sequences reach the way back."""
    steps = [Install(has_files=rng.random() < 0.5), *[SetDefaultBackups()] * (rng.random() < 0.85)]
    for kind in rng.choices(list(WEIGHTS), list(WEIGHTS.values()), k=rng.randint(3, 7)):
        steps += [kind.draw(rng), *[Update()] * (kind is Publish and rng.random() < 0.7)]
    return steps

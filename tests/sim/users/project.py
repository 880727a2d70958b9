"""The project that users deploy: its variations, its versions, and its compose file."""

import enum
from dataclasses import dataclass

STACK, SITE, PAGES = "shop", "shop.test", ("/", "/item", "/order")
VOLUME = f"{STACK}_data"
PUBLISHED = "wiki:2"  # see publisher.py


class Flaw(enum.StrEnum):
    """What is special about a version. programs.py gives each its effect."""

    NONE = "none"
    SLOW = "slow"  # good, but web needs long to start
    DROP = "drop"  # good, but its migration drops a column that all earlier versions need
    CRASH = "crash"  # web exits as it starts
    ERRORS = "errors"  # web is healthy, and fails every page
    PAGE = "page"  # web fails one page, which no probe asks for
    PORT = "port"  # web is healthy on another port
    BLANK = "blank"  # only the smoke test notices
    WORKER = "worker"  # the worker exits after some seconds
    MIGRATION = "migration"  # the migration fails
    LOCK = "lock"  # the migration locks a table, and never ends
    DROP_AND_WORKER = "drop_and_worker"
    DROP_AND_PAGE = "drop_and_page"
    DROP_AND_CRASH = "drop_and_crash"
    OLD_NAME = "old_name"  # web has another name, which the proxy does not know

    def __repr__(self):
        return f"Flaw.{self.name}"


HARMLESS = {Flaw.SLOW, Flaw.DROP}


@dataclass(frozen=True)
class Version:
    """An image of the application. `schema`: the number of the last version that has dropped a column."""

    number: int
    schema: int = 0
    flaws: frozenset[Flaw] = frozenset()

    @classmethod
    def from_image(cls, image):
        if image.startswith(PUBLISHED):
            image = bytes.fromhex(image.rpartition(":")[2]).decode().strip()
        number, schema, *flaws = image.partition("@")[0].rpartition(":")[2].split("-")
        return cls(int(number), int(schema), frozenset(map(Flaw, flaws)))

    @property
    def image(self):
        return "-".join([f"app:{self.number}", str(self.schema), *sorted(self.flaws)])

    @property
    def digest(self):
        return "sha256:" + self.image.ljust(32).encode().hex()

    @property
    def is_good(self):
        return self.flaws <= HARMLESS


@dataclass(frozen=True)
class Project:
    """What the project has besides `web`, and how it is used."""

    proxy: bool = False
    healthcheck: bool = False
    worker: bool = False
    database: bool = False  # with backups
    migration: bool = False
    scheduled_job: bool = False
    smoke_test: bool = False
    visitors: bool = False  # five a second
    key: bool = False  # the command logs in with an access key
    rolls_back: bool = False  # the failure action of the service that swarm_service declares
    continues: bool = False  # that action, unless it rolls back
    managers: bool = False  # all three hosts are managers
    builds: bool = False  # the command builds the application's image on its manager
    is_near: bool = False  # the client's requests take little time, so it polls more often

    @property
    def failure_action(self):
        return "rollback" if self.rolls_back else "continue" if self.continues else "pause"

    def select_flaws(self, flaw):
        """Return the parts of a flaw that this project can have."""
        applies = {
            Flaw.NONE: False,
            Flaw.BLANK: self.smoke_test,
            Flaw.WORKER: self.worker,
            Flaw.OLD_NAME: self.proxy,
            **dict.fromkeys((Flaw.DROP, Flaw.MIGRATION, Flaw.LOCK), self.migration),
        }
        return frozenset(part for part in map(Flaw, flaw.split("_and_")) if applies.get(part, True))

    def compose(self, version, names):
        """Return the compose file. `names`: the present name of web and of worker."""
        web = upstream = names["web"]
        if Flaw.OLD_NAME in version.flaws:
            web = f"web{version.number}"
        needs_db = {"db": {"condition": "service_healthy"}} if self.database else {}
        needs = {"migrate": {"condition": "service_completed_successfully"}} if self.migration else needs_db
        route = {"expose": [80], "labels": {"swarm.http.host": "${SITE:-shop.test}"}}

        def run(program, **more):
            more |= {"build": "app"} if self.builds else {}
            return {"image": version.image, "command": program, "environment": {"BANNER": "${BANNER:-}"}, **more}

        services = {web: run("web", depends_on=needs, deploy={"replicas": 2}, secrets=["token"], restart="always")}
        if self.healthcheck:
            services[web]["healthcheck"] = {"test": "check"}
        if self.proxy:
            services["front"] = {"image": "nginx:1", "command": f"proxy {upstream}", "depends_on": [web], **route}
        else:
            services[web] |= route
        if self.worker:
            services[names["worker"]] = run("worker", depends_on=needs, restart="always")
        if self.migration:
            services["migrate"] = run("migrate", depends_on=needs_db)
        if self.scheduled_job:
            schedule = {"swarm.job.cron": "*/3 * * * *"}
            services["report"] = run("report", deploy={"mode": "replicated-job"}, labels=schedule)
        if self.smoke_test:
            tested = {web: {"condition": "service_started", "restart": True}}
            services["smoke"] = {"image": "curl:1", "command": f"smoke {web}", "restart": "no", "depends_on": tested}
        secrets = {"token": {"file": "token"}}
        if self.database:
            services["db"] = self._describe_database()
            secrets["backups"] = {"file": "backups"}
        volumes = {"data": None} if self.database else {}
        return {"name": STACK, "services": services, "secrets": secrets, "volumes": volumes}

    def _describe_database(self):
        labels = {"swarm.backup.repository": "cluster", "swarm.backup.password": "backups"}
        if self.migration:
            labels["swarm.backup.before"] = "migrate"
        return {
            "image": "mariadb:11",
            "command": "db",
            "healthcheck": {"test": "check"},
            "volumes": ["data:/var/lib/mysql"],
            "labels": labels,
        }

"""The workflows of docs/how-to/pipelines.md deploy the tutorial's project with nothing but a `deploy` key.

The runner is an unprivileged user with an empty home and an engine of its own. The test plays the CI service: it makes
the checkout, and gives the variables that the manual lists. The tests continue one story.
"""

import os
import re
import shutil
import sys
import tempfile
from contextlib import closing, contextmanager
from pathlib import Path

import pytest
import yaml

from tests.support import programs, stand_ins
from tests.support.clusterkit import cluster, nodes, running
from tests.support.labkit import ROOT, run
from tests.support.laptop import COMMIT, UID, Laptop
from tests.support.private_engine import PrivateEngine
from tests.support.reader import Reader, sections, shows
from tests.support.records import Site
from tests.support.routers import routers
from tests.support.waiting import eventually

pytestmark = [pytest.mark.lab, pytest.mark.story, pytest.mark.timeout(1800)]

PAGE = ROOT / "docs" / "how-to" / "pipelines.md"
GITHUB, GITLAB = re.findall(r"```yaml\n(.*?)```", PAGE.read_text(), re.DOTALL)
PASSWORDS = {"DB_PASSWORD": "first-s3cret"}
BASE_IMAGE = "python:3.13-alpine"
MOST_LINES = 50


class Project:
    """An administrator's full clone, whose remote is reached over ssh."""

    def __init__(self, folder):
        self.folder = shutil.copytree(ROOT / "examples" / "notes", folder / "notes")
        (self.folder / ".env").write_text("".join(f"{name}={value}\n" for name, value in PASSWORDS.items()))
        self._git(f"git init -q -b main && git remote add origin git@git.test:team/notes.git && {COMMIT}")

    def _git(self, script):
        return run(["sh", "-c", script], cwd=self.folder).out

    def push(self, file, old, new):
        """Commit an edit, and return the commit."""
        path = self.folder / "app" / file
        path.write_text(re.sub(old, new, path.read_text(), count=1))
        return self._git(f"{COMMIT} && git rev-parse HEAD")

    def retitle(self, title):
        return self.push("web.py", "TITLE = .*", f'TITLE = "{title}"')


class Runner:
    """`values` are the pipeline's secret and variables."""

    def __init__(self, user, engine, project, values):
        self.user, self.project, self.values = user, project, values
        self._source = user.repository()
        run(["chown", "-R", f"{UID}:{UID}", str(self._source)])
        user.variables |= {"PATH": f"{user.home}/.local/bin:{user.variables['PATH']}", "TERM": "dumb"}
        user.variables |= {"DOCKER_HOST": f"unix://{engine.socket}"}

    def check_out(self, commit, target):
        clone = self.user.cwd = self.user.folder / "checkout"
        shutil.rmtree(clone, ignore_errors=True)
        script = f"""git init -q {clone}; cd {clone}; git fetch -q --depth 1 file://{self.project.folder} {commit}
            git checkout -q {target} FETCH_HEAD; git remote add origin https://ci:s3cret@git.test/team/notes.git
            chown -R {UID}:{UID} ."""
        run(["sh", "-ec", script])
        assert not (clone / ".env").exists()

    def step(self, line, variables=None, code=0):
        kept = self.user.variables
        self.user.variables = kept | (self.values if variables is None else variables)
        try:
            done = self.user.run(line.replace("git+URL", f"git+file://localhost{self._source}"), code=code)
        finally:
            self.user.variables = kept
        assert "s3cret" not in done.out + done.err
        return done

    def github(self, commit):
        """Run the job, and return the result of its last step."""
        checkout, *steps = yaml.safe_load(GITHUB)["jobs"]["deploy"]["steps"]
        assert checkout == {"uses": "actions/checkout@v7"}
        self.check_out(commit, "-B main")
        given = {f"${{{{ {'secrets' if 'KEY' in it else 'vars'}.{it} }}}}": text for it, text in self.values.items()}
        for step in steps:
            done = self.step(step["run"], {name: given[text] for name, text in step.get("env", {}).items()})
        return done

    def gitlab(self, name, commit):
        """This machine has the packages, and the runner's engine takes the place of the job's service."""
        jobs = yaml.safe_load(GITLAB)
        job = jobs[jobs[name]["extends"]] | jobs[name]
        packages, *lines = job["before_script"] + job["script"]
        assert packages.startswith("apt-get")
        self.check_out(commit, "--detach")
        self.user.write("../home/key", self.values["SWARM_SSH_KEY"], mode="666")
        variables = {"CI_COMMIT_SHA": commit, "CI_COMMIT_BRANCH": "main", "SWARM_SSH_KEY": f"{self.user.home}/key"}
        for line in lines:
            done = self.step(line, self.values | variables)
        return done


@contextmanager
def _engine_with_base_image(first, folder):
    with closing(PrivateEngine()) as engine:
        engine.start()
        engine.folder.chmod(0o711)
        os.chown(engine.socket, UID, UID)
        first.engine(f"save --output {folder}/base.tar {BASE_IMAGE}", timeout=300)
        engine.docker("load", "--input", f"{folder}/base.tar")
        first.engine(f"rmi {BASE_IMAGE}")  # no host may build
        yield engine


def _set_up(first, project, home):
    """Follow the manual as an administrator, and return the pipeline's three values."""
    path = f"{Path(sys.executable).parent}:{os.environ['PATH']}"
    with closing(Reader(project.folder, HOME=str(home), PATH=path, DOCKER_HOST=f"unix://{first.socket()}")) as reader:
        reader.follow(sections(PAGE)["Set up"])
        hosts = yaml.safe_load(reader.type("swarm access hosts --json"))
    key = (home / "ci").read_text()
    return {"SWARM_SSH_KEY": key, "SWARM_HOST": hosts["Host"], "SWARM_KNOWN_HOSTS": hosts["KnownHosts"]}


@pytest.fixture(scope="module")
def runner(lab, tmp_path_factory):
    first, home = cluster(lab), tmp_path_factory.mktemp("administrator")
    first.docker("node promote host2 host3")
    stand_ins.load(lab.home, first.name)
    project = Project(home)
    with (
        tempfile.TemporaryDirectory() as folder,
        _engine_with_base_image(first, home) as engine,
        routers(first, lab),
    ):
        user = Laptop(Path(folder))
        user.create()
        user.run("rm -r .docker")
        user.install_pipx()
        yield Runner(user, engine, project, _set_up(first, project, home))


def ask(host, method):
    with closing(Site(host, host.exec("swarmctl route ca").out)) as site:
        return site.ask(method)


def title(host):
    return ask(host, "GET")[1].splitlines()[0]


def test_the_workflow_for_github_is_valid():
    run([str(programs.from_conda_forge("actionlint", "actionlint")), "-"], stdin=GITHUB)


def test_the_workflow_for_github_deploys_in_few_lines(lab, runner):
    done = runner.github(runner.project.retitle("One"))
    waits = (" working ", "  step ", "writing the image", "Waiting ", "Sending the", "Pulling ")  # they vary
    lines = [line for line in done.lines if not any(word in line for word in waits)]
    assert "https://notes.test/" in done.out and len(lines) <= MOST_LINES and "pg8000" not in "".join(lines)
    assert title(lab.host("host1")) == "One" and "--lose" not in done.out
    for step in sections(PAGE)["Use the result in a later step"]:
        assert shows(runner.step(step.command).out, step.shown)
    [entry] = runner.step("swarm history --json").json
    assert "ci" in entry["User"] and entry["Source"]["Remote"] == "git.test/team/notes"


def test_a_manager_with_another_host_key_is_not_trusted(runner):
    stranger = run(["ssh-keygen", "-y", "-f", str(runner.project.folder.parent / "ci")]).out
    names = [line.split()[0] for line in runner.values["SWARM_KNOWN_HOSTS"].splitlines()]
    wrong = {"SWARM_KNOWN_HOSTS": "".join(f"{name} {stranger}\n" for name in names)}
    assert "host key" in runner.step("swarm ps", runner.values | wrong, code=1).err.lower()


def test_a_failed_build_shows_its_cause(runner):
    runner.check_out(
        runner.project.push("Dockerfile", "COPY", "RUN echo the cause: $((6 * 7)); false\nCOPY"), "-B main"
    )
    runner.project.push("Dockerfile", "RUN echo.*\n", "")
    history = runner.step("swarm history --json").json
    done = runner.step("swarm deploy --json", code=1)
    assert done.json["Result"] == "failed" and "the cause: 42" in done.err
    assert [it["Number"] for it in runner.step("swarm history --json").json] == [it["Number"] for it in history]


def test_the_workflow_for_gitlab_deploys_and_rolls_back_while_a_manager_is_down(lab, runner):
    [database] = running(lab.host("host1"), "notes_db")
    survivor, victim = lab.host(database["node"]), next(host for host in lab if host.name != database["node"])
    managers = sorted(runner.values["SWARM_HOST"].split(","), key=lambda url: victim.address not in url)
    runner.values["SWARM_HOST"] = ",".join(managers)
    victim.kill()
    eventually(lambda: "Down" in [node["Status"] for node in nodes(survivor)], 120)

    slow, newest = runner.project.retitle("Two"), runner.project.retitle("Three")
    runner.gitlab("deploy", newest)
    assert title(survivor) == "Three"
    runner.check_out(slow, "-B main")
    assert "swarm rollback" in runner.step("swarm deploy --json", code=1).json["Error"]
    runner.gitlab("rollback", newest)
    assert title(survivor) == "One"
    assert ask(survivor, "POST")[0] == 400
    logs = runner.step("swarm logs", code=None)
    assert "ready to accept connections" in logs.out and "a note has 1 to" in logs.out
    assert logs.code == 0 or "is incomplete" in logs.err  # the victim may have had a task
    assert not (runner.user.home / ".ssh").exists()

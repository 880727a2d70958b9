"""Runs `swarm deploy` as a user does."""

import contextlib
import os
import shutil
import subprocess
import sys
import textwrap

from tests.support.clusterkit import cluster, outside, running, with_agents
from tests.support.labkit import ROOT

COMMAND = (sys.executable, "-m", "swarm_cli", "deploy")


def shop(folder):
    """Copy the project in tests/lab/shop into a folder, and return the copy."""
    return shutil.copytree(ROOT / "tests" / "lab" / "shop", folder / "shop")


def environment(**more):
    """Return the variables of a user who has this checkout's command and no Docker settings."""
    inherited = {name: value for name, value in os.environ.items() if not name.startswith(("DOCKER_", "COMPOSE_"))}
    return {**inherited, "PYTHONPATH": f"{ROOT / 'controller'}:{ROOT / 'collections'}", **more}


def start(project, variables, *arguments):
    """Start the command in a project's folder. Both of its streams go to one pipe."""
    pipes = {"stdout": subprocess.PIPE, "stderr": subprocess.STDOUT, "stdin": subprocess.DEVNULL}
    # A test run in the background ignores SIGINT, and its children would inherit that.
    command = ["env", "--default-signal=INT", *COMMAND, "--timeout=900", *arguments]
    return subprocess.Popen(command, cwd=project, env=variables, text=True, **pipes)


def deploy(project, variables, *arguments, code=0):
    """Run the command, check its exit code and return its output."""
    with start(project, variables, *arguments) as process:
        output = process.communicate()[0]
    print(output)
    assert process.returncode == code, output
    return output


@contextlib.contextmanager
def project_cluster(lab):
    """Yield the manager of a new cluster. Afterwards the hosts have only the images and volumes that they had."""
    first = cluster(with_agents(lab))
    first.docker("swarm update --dispatcher-heartbeat 2m")  # a busy machine must not take a host for dead
    listings = {"volume rm": "volume ls -q", "rmi": "images -aq --no-trunc"}
    before = {(host, remove): host.engine(show).lines for host in lab for remove, show in listings.items()}
    try:
        yield first
    finally:
        outside(lab)
        for (host, remove), known in before.items():
            added = [name for name in host.engine(listings[remove]).lines if name not in known]
            host.engine(*remove.split(), "--force", *dict.fromkeys(added), check=False)
        for host in lab:
            host.exec("rm -rf /var/lib/docker/swarm-volumes/*")


class Project:
    """A folder that is deployed to a manager's socket. Its name is the stack's."""

    def __init__(self, manager, folder):
        self.manager, self.folder = manager, folder

    @property
    def variables(self):
        return environment(DOCKER_HOST=f"unix://{self.manager.socket()}", DOCKER_CONFIG=str(self.folder.parent))

    def write(self, name, text):
        path = self.folder / name
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(textwrap.dedent(text))
        return path

    def deploy(self, *arguments, code=0, **variables):
        return deploy(self.folder, self.variables | variables, *arguments, code=code)

    def running(self, service):
        return running(self.manager, f"{self.folder.name}_{service}")

    def inside(self, service, script):
        """The script's output in each running task."""
        return [self.manager.docker("exec", task["id"], "sh", "-c", script).out for task in self.running(service)]

"""Runs `swarm deploy` as a user does."""

import contextlib
import os
import secrets
import shutil
import signal
import subprocess
import sys
import textwrap

from tests.support.buildx import configure_buildx
from tests.support.clusterkit import cluster, running
from tests.support.labkit import ROOT
from tests.support.waiting import eventually

COMMAND = (sys.executable, "-m", "swarm_cli", "deploy")
RELEASES = "/swarm-agent/v1/releases"


def shop(folder):
    """Copy the project in tests/lab/shop into a folder, and return the copy."""
    return shutil.copytree(ROOT / "tests" / "lab" / "shop", folder / "shop")


def environment(**more):
    """Return the variables of a user who has this checkout's command and no Docker settings."""
    inherited = {name: value for name, value in os.environ.items() if not name.startswith(("DOCKER_", "COMPOSE_"))}
    return {**inherited, "PYTHONPATH": f"{ROOT / 'client'}:{ROOT / 'collections'}", **more}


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


def make_submission(get, stack, *steps):
    """Return a release without an entry in the history, for the stack as `get` shows it."""
    services = [it for it in get("/services") if it["Spec"]["Labels"].get("com.docker.stack.namespace") == stack]
    return {
        "ID": secrets.token_hex(12),
        "Stack": stack,
        "SeenEntry": max((it["Number"] for it in get(f"/swarm-agent/v1/deployments?stack={stack}")), default=0),
        "SeenServices": {it["ID"]: it["Version"]["Index"] for it in services},
        "Steps": steps,
        "Total": len(steps),
    }


def submit_release(get, post, stack, *steps, **entry):
    """Submit a release with a client's two calls, and return its last report. Without steps, it only gets an entry."""
    submission = make_submission(get, stack, *steps) | {
        "User": entry.get("User", ""),
        "Entry": {"Stack": stack, **entry},
    }
    path = f"{RELEASES}/{post(RELEASES, submission)['ID']}"
    eventually(lambda: get(path)["Result"])
    return get(path)


def project_cluster(lab):
    """Return the manager of a new cluster, which takes no host for dead on a busy machine."""
    first = cluster(lab)
    first.docker("swarm update --dispatcher-heartbeat 2m")
    return first


def laptop(lab, folder, manager, user="root"):
    """Return the variables of a user who reaches a manager by ssh. `folder/ssh_config` is that user's configuration."""
    (folder / "bin").mkdir()
    (folder / "ssh_config").write_text(
        f"IdentityFile {lab.home.directory}/id_ed25519\nUserKnownHostsFile {lab.home.known_hosts}\n"
    )
    for name, command in (
        ("ssh", f"{shutil.which('ssh')} -F {folder}/ssh_config"),
        ("swarm", f"{sys.executable} -m swarm_cli"),
    ):
        (folder / "bin" / name).write_text(f'#!/bin/sh\nexec {command} "$@"\n')
        (folder / "bin" / name).chmod(0o755)
    homes = {**configure_buildx(folder), "XDG_CONFIG_HOME": str(folder)}
    return environment(
        PATH=f"{folder}/bin:{os.environ['PATH']}", DOCKER_HOST=f"ssh://{user}@{manager.address}", **homes
    )


class Project:
    """A folder that is deployed to a manager's socket. Its name is the stack's."""

    def __init__(self, manager, folder):
        self.manager, self.folder = manager, folder

    @property
    def variables(self):
        return environment(DOCKER_HOST=f"unix://{self.manager.socket()}", **configure_buildx(self.folder.parent))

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


class RemoteProject(Project):
    """A project whose user has a `laptop`, and types commands in its folder."""

    variables = None

    def __init__(self, manager, folder, variables):
        super().__init__(manager, folder)
        self.variables = variables
        folder.mkdir(exist_ok=True)

    @contextlib.contextmanager
    def started(self, script, **streams):
        """Yield a script's process. It leads a group, as in a terminal."""
        streams = {"stdout": subprocess.PIPE, "stderr": subprocess.PIPE, "stdin": subprocess.DEVNULL, **streams}
        command = ["env", "--default-signal", "bash", "-eo", "pipefail", "-c", script]
        with subprocess.Popen(
            command, cwd=self.folder, env=self.variables, text=True, start_new_session=True, **streams
        ) as process:
            try:
                yield process
            finally:
                if process.poll() is None:
                    os.killpg(process.pid, signal.SIGKILL)

    def type(self, script, code=0):
        """Run a script and check its exit code. Returns its output, and after a failure also its errors."""
        with self.started(script) as process:
            output, errors = process.communicate()
        print(f"$ {script}\n{errors}{output[:3000]}")
        assert process.returncode == code, output + errors
        return (output + errors if code else output).strip()

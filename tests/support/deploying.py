"""Runs `swarm deploy` as a user does, on a copy of the project in tests/lab/shop."""

import os
import shutil
import subprocess
import sys

from tests.support.labkit import ROOT

COMMAND = (sys.executable, "-m", "swarm_cli", "deploy")


def shop(folder):
    """Copy the project into a folder, and return the copy."""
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

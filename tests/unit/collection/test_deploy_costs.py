"""What a deployment imports, asks, runs and reads. Each item costs every user time, many times a day."""

import asyncio
import json
import os
import subprocess
import sys
from collections import Counter
from urllib.parse import urlsplit

import pytest

from swarm_agent.api import image_copies
from swarm_client.compose.nodes import Findings
from swarm_client.compose.project import load_project
from swarm_client.compose.request import Request
from swarm_client.compose.translation import translate_project
from swarm_client.project import folder_layers
from tests.support.deploying import environment
from tests.support.labkit import run
from tests.support.laptop import COMMIT

PROJECT = """
services:
  web:
    image: web:1
    environment: {TOKEN: "${TOKEN:-none}"}
    secrets: [key]
    deploy: {replicas: 0}
  db:
    image: db:1
    volumes: [data:/data]
    deploy: {replicas: 0}
volumes: {data: }
secrets: {key: {file: key}}
"""
NEEDLESS = (
    *("ansible", "ansible_runner", "jinja2", "aiohttp", "asyncio", "cryptography", "msgspec", "rich", "argcomplete"),
    *("tarfile", "gzip", "tomllib", "difflib"),
)
REQUESTS = {
    **dict.fromkeys(("GET configs", "GET releases", "POST releases"), 1),
    "GET stacks": 1,  # the data that has backups
    "GET variables": 2,  # for the files, and after the wait for another release
    "GET swarm": 2,
    "GET secrets": 2,
    "GET images": 3,  # one for each image, and their copies
    **dict.fromkeys(("GET services", "GET tasks", "GET nodes", "GET volumes"), 2),  # for the plan, and for the result
    **dict.fromkeys(("GET level", "GET info", "GET networks", "GET deployments", "GET surveys"), 1),
}
"""The most of each kind. Over ssh, each one is a round trip."""
OBSERVED = """
import json, sys
requests, programs = [], []
def note(event, arguments):
    if event == "http.client.send" and b" HTTP/1.1" in arguments[1]:
        requests.append(arguments[1].decode().partition(" HTTP/")[0])
    elif event == "subprocess.Popen":
        programs.append(" ".join(arguments[1]))
sys.addaudithook(note)
from swarm_cli.main import main
code = main(sys.argv[1:])
print(json.dumps({"code": code, "requests": requests, "programs": programs, "modules": list(sys.modules)}))
"""


@pytest.fixture
def project(tmp_path, monkeypatch):
    monkeypatch.setattr(image_copies.safety, "survey", lambda *_arguments: [])  # no host would report a copy
    folder = tmp_path / "shop"
    folder.mkdir()
    (folder / "compose.yaml").write_text(PROJECT)
    (folder / "key").write_text("hidden")
    return folder


async def second_deployment(door, project):
    command = [sys.executable, "-c", OBSERVED, "deploy", "--timeout=20", "--host", f"unix://{door.path}"]
    settings = {"cwd": project, "env": environment(DOCKER_CONFIG=str(project)), "capture_output": True, "text": True}
    for _run in range(2):
        done = await asyncio.to_thread(subprocess.run, command, **settings)
    assert "no changes" in done.stdout and " is running" in done.stdout, done.stdout + done.stderr
    return json.loads(done.stdout.splitlines()[-1])


async def test_it_imports_asks_and_runs_only_what_it_needs(upgraded, project):
    seen = await second_deployment(upgraded, project)
    needless = [name for name in seen["modules"] if name.partition(".")[0] in NEEDLESS or ".compose.proxies" in name]
    assert (needless, seen["programs"]) == ([], [])
    asked = Counter(kind_of(it) for it in seen["requests"] if "?after=" not in it)  # those follow the release's news
    assert asked - Counter(REQUESTS) == Counter()


async def test_it_runs_git_for_few_questions(upgraded, project):
    await asyncio.to_thread(run, ["sh", "-c", f"git init --quiet && {COMMIT}"], cwd=project)
    programs = (await second_deployment(upgraded, project))["programs"]
    assert all(it.startswith("git ") for it in programs) and 0 < len(programs) <= 12, programs


@pytest.mark.parametrize("mount", ["./site:/site", "./site:/site:ro"])
def test_an_edit_reads_each_file_once_and_sends_one(project, monkeypatch, mount):
    (project / "compose.yaml").write_text(f"services: {{web: {{image: web, volumes: ['{mount}']}}}}")
    pages = [project / f"site/{number % 10}/{number}.html" for number in range(300)]
    for page in pages:
        page.parent.mkdir(parents=True, exist_ok=True)
        page.write_text("old")

    def read_folder():
        request = Request([str(project / "compose.yaml")], str(project), "shop")
        (build,) = translate_project(load_project(request, Findings())).builds.values()
        return build.context

    deployed, before = folder_layers.FolderLayer("", read_folder().listing, 900), pages[7].stat()
    pages[7].write_text("new")
    os.utime(pages[7], ns=(before.st_atime_ns, before.st_mtime_ns))
    calls = Counter()
    for name in ("open", "lstat"):
        monkeypatch.setattr(os, name, count_page_calls(getattr(os, name), calls))
    content = read_folder()
    assert content.is_large
    assert folder_layers.plan_layer([deployed], content.listing, content.sizes) == ([deployed], ["7", "7/7.html"])
    assert calls == {"open": len(pages), "lstat": 2 * len(pages)}  # the search for Git LFS pointers has its own


def count_page_calls(function, calls):
    def call(path, *arguments, **options):
        calls[function.__name__] += str(path).endswith(".html")
        return function(path, *arguments, **options)

    return call


def kind_of(request):
    """The method and the kind of object."""
    method, target = request.split()
    return f"{method} {urlsplit(target).path.removeprefix('/swarm-agent/v1').split('/')[1]}"

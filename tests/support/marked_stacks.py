"""Stacks with a mark in everything that they hold, so that a test can tell where an answer's bytes come from."""

from __future__ import annotations

import base64
import contextlib
import json
import secrets
from dataclasses import dataclass
from typing import Any
from urllib.parse import quote

from swarm_agent.model.service.depends_on import STACK
from tests.support.access import Caller, administrator
from tests.support.deploying import RemoteProject, submit_release
from tests.support.waiting import eventually

OURS = "/swarm-agent/v1"
PLACES = ("secret", "config", "variable", "label", "volume", "content", "image", "backup", "log")
OUT = {"AttachStdout": True, "Tty": True}

FILE = """
services:
  app:
    build: .
    init: true
    restart: always
    command: sh -c 'cat /log; httpd -p 80 -h /public; exec httpd -f -p 8000 -h /'
    environment: {{VALUE: "${{VALUE}}"}}
    secrets: [token]
    configs: [settings]
    volumes: [data:/data, ./content:/content:ro]
    ports: ["{port}:80"]
    labels:
      note: {label}
      swarm.http.host: {host}
      swarm.http.port: 80
      swarm.volumes.content: /content
      swarm.backup.repository: cluster
      swarm.backup.password: password
    deploy: {{update_config: {{monitor: 1s}}, placement: {{constraints: [node.hostname==host2]}}}}
volumes: {{data: }}
configs: {{settings: {{file: config}}}}
secrets: {{token: {{file: secret}}, password: {{file: secret}}}}
"""
DOCKERFILE = "FROM alpine\nCOPY image log /\nRUN mkdir /public && echo public > /public/index.html\n"


@dataclass(frozen=True)
class MarkedStack:
    """A deployed stack, with its objects as an administrator saw them at first."""

    name: str
    host_name: str
    port: int
    marks: dict[str, str]  # by place
    service: Any
    task: Any
    secret: Any
    config: Any
    network: Any
    volume: Any
    deployment: Any
    snapshot: str
    retired: str  # the id of a removed secret that a rollback could revive
    release: str  # the id of its last one
    exec_id: str

    @property
    def container(self) -> str:
        return self.task["Status"]["ContainerStatus"]["ContainerID"]

    @property
    def image(self) -> str:
        """NAME:TAG@ID"""
        return self.task["Spec"]["ContainerSpec"]["Image"]

    @property
    def content(self) -> str:
        """The image that holds its folder."""
        return next(it["Source"] for it in self.task["Spec"]["ContainerSpec"]["Mounts"] if it["Type"] == "content")

    @property
    def ids(self) -> list[str]:
        objects = (self.service, self.task, self.secret, self.config, self.volume, self.deployment)
        images = [it.rpartition(":")[2] for it in (self.image, self.content)]
        others = [self.network["Id"], self.container, self.snapshot, self.retired, self.release, self.exec_id]
        return [*(it["ID"] for it in objects), *others, *images]

    @property
    def names(self) -> list[str]:
        service = self.service["Spec"]["Name"]
        tasks = [f"{service}.1", f"{service}.1.{self.task['ID']}"]
        blobs = [it["Spec"]["Name"] for it in (self.secret, self.config)]
        return [self.name, service, *tasks, *blobs, self.network["Name"], self.volume["Name"], self.host_name]

    def marks_in(self, data: bytes) -> set[str]:
        """The places whose mark is in the data, as it is or in base64."""
        return {place for place, mark in self.marks.items() if any(it in data for it in _forms(mark))}


def _forms(mark: str) -> list[bytes]:
    """base64 has three forms of a text, by its offset."""
    return [mark.encode(), *(base64.b64encode(mark[skipped:].encode())[:-4] for skipped in range(3))]


def of_stack(name: str) -> str:
    return "filters=" + quote(json.dumps({"label": [f"{STACK}={name}"]}))


def deploy(project: RemoteProject, port: int) -> MarkedStack:
    """Deploy the project as an administrator, and give it a backup and a retired secret."""
    with contextlib.closing(administrator(project.manager)) as admin:
        return _deploy(project, admin, port)


def _deploy(project: RemoteProject, admin: Caller, port: int) -> MarkedStack:
    name, marks = project.folder.name, {place: secrets.token_hex(12) for place in PLACES}
    host_name = f"{name.replace('_', '-')}.test"
    project.write("compose.yaml", FILE.format(port=port, host=host_name, label=marks["label"]))
    project.write("Dockerfile", DOCKERFILE)
    project.write(".dockerignore", "*\n!image\n!log\n")
    project.write("content/file", marks["content"])
    for place in ("config", "image", "log"):
        project.write(place, marks[place] + "\n")
    project.write("secret", f"{marks['secret']}:$6$salt${'a' * 86}\n")  # it is valid for basic auth
    admin.post(f"{OURS}/variables/{name}", {"Set": {"VALUE": {"Data": marks["variable"] + " earlier"}}})
    admin.post(f"{OURS}/variables/{name}", {"Set": {"VALUE": {"Data": marks["variable"]}}})
    project.deploy()
    [task] = running(admin, name)
    [service] = admin.get(f"/services?{of_stack(name)}")
    container = task["Spec"]["ContainerSpec"]

    project.inside("app", f"echo {marks['volume']} > /data/file; echo {marks['backup']} > /data/saved")
    project.type(f"swarm volume backup {name}_data")
    project.inside("app", "rm /data/saved")
    return MarkedStack(
        name=name,
        host_name=host_name,
        port=port,
        marks=marks,
        service=service,
        task=task,
        secret=admin.get(f"/secrets/{container['Secrets'][0]['SecretID']}"),
        config=admin.get(f"/configs/{container['Configs'][0]['ConfigID']}"),
        network=admin.get(f"/networks/{name}_default"),
        volume=admin.get(f"{OURS}/volumes/{name}_data"),
        deployment=admin.get(f"{OURS}/deployments?stack={name}")[-1],
        snapshot=admin.get(f"{OURS}/volumes/{name}_data/backups")["Snapshots"][0]["ID"],
        retired=_retire_a_secret(admin, name, marks["secret"]),
        release=admin.get(f"{OURS}/releases?stack={name}")[-1]["ID"],
        exec_id=admin.post(f"/containers/{task['ID']}/exec", {"Cmd": ["cat", "/log"], "AttachStdout": True})["Id"],
    )


def _retire_a_secret(admin: Caller, stack: str, text: str) -> str:
    """A recorded deployment needs the secret, so it outlasts its removal."""
    labels, name = {STACK: stack}, f"{stack}_former"
    id_ = admin.post("/secrets/create", {"Name": name, "Labels": labels, "Data": encoded(text)})["ID"]
    mounted = {"SecretID": id_, "SecretName": name, "File": {"Name": "former", "UID": "0", "GID": "0", "Mode": 0o444}}
    template = {"ContainerSpec": {"Image": "alpine", "Secrets": [mounted]}}
    spec = {"Name": name, "Labels": labels, "TaskTemplate": template, "Mode": {"Replicated": {"Replicas": 0}}}
    admin.post("/services/create", spec)
    assert submit_release(admin.get, admin.post, stack)["Result"] == "succeeded"
    assert admin.send("DELETE", f"/services/{name}").ok and admin.send("DELETE", f"/secrets/{id_}").ok
    return id_


def encoded(text: str) -> str:
    return base64.b64encode(text.encode()).decode()


def running(admin: Caller, stack: str) -> list[Any]:
    def tasks() -> list[Any]:
        return [it for it in admin.get(f"/tasks?{of_stack(stack)}") if it["Status"]["State"] == "running"]

    return eventually(tasks)


def state_of(admin: Caller, stack: MarkedStack) -> dict[str, Any]:
    """All that a stack has, without what changes by itself."""
    found = {
        kind: {it["ID"]: (it["Spec"], it.get("PreviousSpec")) for it in admin.get(f"/{kind}?{of_stack(stack.name)}")}
        for kind in ("services", "secrets", "configs")
    }
    volume = admin.get(f"{OURS}/volumes/{stack.volume['Name']}")
    backups = admin.get(f"{OURS}/volumes/{stack.volume['Name']}/backups")
    container = admin.get(f"/containers/{stack.container}/json")
    listing = admin.post(f"/containers/{stack.container}/exec", {"Cmd": ["grep", "-r", "", "/data", "/content"], **OUT})
    return found | {
        "tasks": {it["ID"]: it["DesiredState"] for it in admin.get(f"/tasks?{of_stack(stack.name)}")},
        "networks": {it["Id"]: it["Labels"] for it in admin.get(f"/networks?{of_stack(stack.name)}")},
        "volume": [volume.get(key) for key in ("Name", "NodeID", "Generation", "Services", "Stack", "Move")],
        "backups": ([it["ID"] for it in backups["Snapshots"]], backups["Repository"]),
        "history": admin.get(f"{OURS}/deployments?stack={stack.name}"),
        "variables": admin.get(f"{OURS}/variables/{stack.name}/values"),
        "images": [
            admin.get(f"/images/{it.partition('@')[2]}/json")["RepoTags"] for it in (stack.image, stack.content)
        ],
        "container": [container["State"][key] for key in ("Status", "StartedAt")],
        "files": admin.send("POST", f"/exec/{listing['Id']}/start", {"Tty": True}).body,
        "unused exec": admin.get(f"/exec/{stack.exec_id}/json")["Pid"],
    }


def state_of_cluster(admin: Caller) -> dict[str, Any]:
    """What belongs to no stack."""
    cluster = admin.get("/swarm")
    return {
        "cluster": (cluster["Spec"], cluster["JoinTokens"]),
        "nodes": {it["ID"]: it["Spec"] for it in admin.get("/nodes")},
        "page tokens": admin.get(f"{OURS}/page-tokens"),
        "ingress": admin.get("/networks/ingress")["Id"],
    }

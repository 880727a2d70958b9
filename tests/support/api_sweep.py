"""Every call of the agent and of the Engine API, aimed at one stack.

The agent's calls come from its own table, so a new one is sent too. Give it a valid body in `_bodies`.
"""

from __future__ import annotations

import time
from collections.abc import Iterator
from typing import Any, NamedTuple
from urllib.parse import quote, urlencode

from swarm_agent.api.calls import CALLS
from swarm_agent.model.service.depends_on import STACK
from tests.support.marked_stacks import OURS, OUT, MarkedStack, encoded

_ENGINE = {
    "GET": """
        /containers/{id}/json /containers/{id}/top /containers/{id}/logs /containers/{id}/changes
        /containers/{id}/export /containers/{id}/stats /containers/{id}/archive /containers/{id}/attach/ws
        /exec/{id}/json /images/json /images/search /images/get /images/{path}/json /images/{path}/history
        /images/{path}/get /volumes /volumes/{id} /system/df /plugins /plugins/privileges /plugins/{id}/json
        /debug/vars""",
    "HEAD": "/containers/{id}/archive",
    "PUT": "/containers/{id}/archive /volumes/{id}",
    "POST": """
        /containers/{id}/exec /containers/{id}/attach /containers/{id}/wait /containers/{id}/resize
        /containers/{id}/start /containers/{id}/stop /containers/{id}/restart /containers/{id}/kill
        /containers/{id}/update /containers/{id}/rename /containers/{id}/pause /containers/{id}/unpause
        /containers/prune /exec/{id}/start /exec/{id}/resize /build /build/prune /build/cancel /commit /session /grpc
        /images/create /images/load /images/prune /images/{path}/push /images/{path}/tag /auth /plugins/pull
        /plugins/create /plugins/{id}/enable /plugins/{id}/disable /plugins/{id}/upgrade /plugins/{id}/push
        /plugins/{id}/set""",
    "DELETE": "/containers/{id} /images/{path} /plugins/{id}",
}
_ON_A_NODE = ("archives", "copies", "execs", "folders", "ports")


class Request(NamedTuple):
    call: str  # METHOD PATH, as in the tables
    term: str  # what stands for {id} or {path}
    method: str
    path: str
    query: str
    body: Any

    @property
    def target(self) -> str:
        return f"{self.path}?{self.query}"


def calls() -> list[tuple[str, str]]:
    """Reads come first and removals last, so that each call still finds its object."""
    engine = [(method, path) for method, paths in _ENGINE.items() for path in paths.split()]
    on_nodes = [
        (method, path.replace(OURS, OURS + "/nodes/{node}"))
        for method, path in CALLS
        if path.startswith(tuple(f"{OURS}/{it}/" for it in _ON_A_NODE))
    ]
    order = ("GET", "HEAD", "POST", "PUT", "DELETE")
    return sorted(dict.fromkeys([*CALLS, *on_nodes, *engine]), key=lambda call: order.index(call[0]))


def requests(stack: MarkedStack, acting_as: str) -> Iterator[Request]:
    """Each call with each name, id and id prefix of the stack. Some bodies claim its objects for `acting_as`."""
    terms = [*stack.names, *stack.ids, *(it[:8] for it in stack.ids), stack.task["NodeID"]]
    images = [form for it in (stack.image, stack.content) for form in image_names(it)]
    bodies = _bodies(stack, acting_as)
    for method, pattern in calls():
        for term in terms if "{id}" in pattern else images if "{path}" in pattern else [""]:
            path = pattern.format(id=term, path=term, node=stack.task["NodeID"])
            for query in _queries(stack, pattern, acting_as):
                for body in bodies.get(pattern, [{}]) if method in ("POST", "PUT") else [None]:
                    yield Request(f"{method} {pattern}", term, method, path, query, body)


def image_names(pinned: str) -> list[str]:
    """The ways to name the image NAME:TAG@ID."""
    name, _, id_ = pinned.partition("@")
    digits = id_.partition(":")[2]
    return [pinned, name, f"docker.io/{name}", id_, digits, digits[:12], f"alpine@{id_}"]


def spellings(path: str) -> list[str]:
    """Other texts that a server might take for the same path."""
    first, _, rest = path[1:].partition("/")
    return [
        *(prefix + path for prefix in ("/v1.41", "/v1.24", "/v1.41/v1.41", "/v1.41.0", "/", "/.", "http://docker")),
        *(prefix + path for prefix in ("/_ping/..", "/_ping/%2e%2e", "/_ping%2f..", "/_ping%3f/..")),
        *(path + suffix for suffix in ("/", "/.", "%00", "%20", ";a")),
        f"/{first.upper()}/{rest}",
        f"/{first}//{rest}",
        f"/{first}%2F{rest}",
        "".join(it if it == "/" else f"%{ord(it):02x}" for it in path),
        "".join(it if it == "/" else f"%25{ord(it):02x}" for it in path),
    ]


def detours(path: str, term: str, own_term: str) -> list[str]:
    """Paths to `term` that begin like the path to an object of the caller's."""
    ways = ("/../", "%2f..%2f", "%252f..%252f", "/json/../../", "%3f/../", "%23/../", ",")
    return [path.replace(term, own_term + way + term) for way in ways]


def _queries(stack: MarkedStack, pattern: str, acting_as: str) -> list[str]:
    """Calls ignore the parameters of others, so one query serves nearly all."""
    versioned = {"services": stack.service, "secrets": stack.secret, "configs": stack.config}
    image = stack.image.partition("@")[0]
    common = {
        "version": versioned.get(pattern.split("/")[1], stack.service)["Version"]["Index"],
        "stack": stack.name,
        "id": stack.volume["ID"],
        "generation": stack.volume["Generation"],
        "container": stack.container,
        "repo": f"swarm-build/{acting_as}",
        "tag": "copy",
        "target": "/content",
        "port": 8000,
        "stream": 0,
        **dict.fromkeys(("stdout", "stderr", "logs", "all", "force", "written", "one-shot", "h", "w"), 1),
    }
    if pattern == "/events":
        return [urlencode({"since": 1, "until": int(time.time())})]
    if pattern.startswith(f"{OURS}/logs"):  # it refuses the parameters of others
        return [urlencode({"stack": it, "services": stack.service["Spec"]["Name"]}) for it in (stack.name, acting_as)]
    if pattern.endswith("/archive"):
        return ["path=/data", "path=/content"]
    if "{" in pattern:
        return [urlencode(common)]
    by_image = {**common, "name": image, "names": image, "fromImage": image}
    filters = (f'{{"label":["{STACK}={stack.name}"]}}', f'{{"service":["{stack.service["ID"]}"]}}')
    mixed = {**by_image, "stack": acting_as}
    return ["", urlencode(by_image), urlencode(mixed), *(f"filters={quote(it)}" for it in filters)]


def _bodies(stack: MarkedStack, acting_as: str) -> dict[str, list[Any]]:
    def relabelled(spec: Any) -> list[Any]:
        stacks = dict.fromkeys((stack.name, acting_as))
        return [{**spec, "Labels": {**spec["Labels"], STACK: it, "changed": "yes"}} for it in stacks]

    new = {"Name": f"{stack.name}_new", "Labels": {STACK: stack.name}}
    blob = {**new, "Data": encoded("new")}
    idle = {**new, "TaskTemplate": {"ContainerSpec": {"Image": "alpine"}}, "Mode": {"Replicated": {"Replicas": 0}}}
    network = {**new, "Driver": "overlay"}
    node, service = stack.task["NodeID"], stack.service
    revival = {"Kind": "secret", "ID": stack.retired, "Name": f"{acting_as}_revived"}
    proposals = [
        *({"Service": it} for it in relabelled(service["Spec"])),
        {"RemoveService": service["ID"]},
        {"Revive": revival},
        {"Secret": blob},
    ]
    return {
        "/services/create": [idle],
        "/services/{id}/update": relabelled(service["Spec"]),
        "/secrets/create": [blob],
        "/secrets/{id}/update": relabelled(stack.secret["Spec"]),
        "/configs/create": [blob, {**blob, "Name": f"{stack.name}.move-lock", "Labels": {}}],
        "/configs/{id}/update": relabelled(stack.config["Spec"]),
        "/networks/create": [network],
        "/networks/{id}/connect": [{"Container": stack.container}],
        "/networks/{id}/disconnect": [{"Container": stack.container, "Force": True}],
        "/nodes/{id}/update": [{"Role": "manager", "Availability": "active", "Labels": {"changed": "yes"}}],
        "/containers/create": [{"Image": stack.image, "Cmd": ["true"]}],
        "/containers/{id}/exec": [{"Cmd": ["cat", "/log"], **OUT}],
        "/exec/{id}/start": [{"Tty": True}],
        "/volumes/create": [new],
        f"{OURS}/access-keys": [{"Name": "new", "Grant": {"Role": "deploy", "Stacks": [stack.name]}}],
        f"{OURS}/images/builds": [{"Stack": stack.name, "Images": {stack.image.partition("@")[2]: []}}],
        f"{OURS}/images/layers": [{"Stack": stack.name}],
        f"{OURS}/images/next": [service["Spec"]],
        f"{OURS}/images/push": [{"Reference": stack.image, "Start": True}],
        f"{OURS}/page-tokens": [{"Name": "new"}],
        f"{OURS}/releases": [{"ID": stack.release, "Stack": it} for it in dict.fromkeys((stack.name, acting_as))],
        OURS + "/releases/{id}/cancel": [{"Force": True}],
        f"{OURS}/runs": [{"Service": it, "Args": ["true"]} for it in (service["ID"], service["Spec"]["Name"])],
        f"{OURS}/validate": [{"Changes": [it]} for it in proposals],
        OURS + "/variables/{id}": [{"Set": {"NEW": {"Data": "new"}}}, {"Remove": ["VALUE"], "DryRun": True}],
        OURS + "/volumes/{id}/adopt": [{"Node": node, "Empty": True, "Force": True}],
        OURS + "/volumes/{id}/move": [{"Node": "host3"}],
        OURS + "/volumes/{id}/restore": [{"To": f"{acting_as}_copy", "DryRun": it} for it in (True, False)],
    }

"""For which platform a deployment builds, where the image runs, and what it says about the limit of a build."""

import re
from dataclasses import replace
from types import SimpleNamespace

import msgspec
import pytest

from swarm_agent.model.objects import Node
from swarm_agent.model.service.constraints import node_satisfies
from swarm_agent.rpc.engine_streams import unavailable
from swarm_client.api.errors import ApiError, ClientError
from swarm_client.deploy.data.storage import read_fixed_host
from swarm_client.deploy.desired import Desired, Options
from swarm_client.deploy.image import platforms
from swarm_client.deploy.image.build_limit import limit_builder
from swarm_client.deploy.image.images import BuildFailed
from swarm_client.deploy.plan.planning import make_plan
from swarm_client.deploy.state import Image, State
from swarm_client.project.builder import LocalEngine
from swarm_client.resources.constraints import meets_constraints
from tests.unit.api.kit import make_node
from tests.unit.collection.test_history import shop  # noqa: F401

from .test_stack_volumes import translated


def node(name, machine, engine="28.5.2", availability="active", **labels):
    platform = {"OS": "linux", "Architecture": machine}
    return {
        "ID": name,
        "Description": {"Hostname": name, "Platform": platform, "Engine": {"EngineVersion": engine}},
        "Spec": {"Availability": availability, "Role": "worker", "Labels": labels},
        "Status": {"State": "ready", "Addr": "10.0.0.1"},
    }


INTEL, ARM = node("intel", "x86_64"), node("arm", "aarch64", disk="SSD")
ON_ARM = {"deploy": {"placement": {"constraints": ["node.labels.disk == ssd"]}}}


@pytest.fixture
def reviewed(tmp_path):
    """The refusals, the notes and the spec of a service that a builder of this architecture builds, or has built."""

    def review(nodes, builder, built="", taken="", options=None, **more):
        service = {"build": {"context": str(tmp_path), "dockerfile_inline": "FROM scratch"}, **more}
        desired, options = Desired("s", **translated({"web": service})), options or Options()
        [digest] = desired.builds
        if taken:
            desired.builds[digest]["taken"] = {"platform": f"linux/{taken}"}
        images = {digest: {"Id": "1", "Os": "linux", "Architecture": built}} if built else {}
        state = State(
            "s", manager="intel", nodes=nodes, built=images, build_platform=platforms.parse_platform(f"linux/{builder}")
        )
        state = replace(
            state, images={"web": Image("i@1" if built else "", platforms.find_build_platforms(digest, desired, state))}
        )
        plan = make_plan(desired, state, options)
        refusal = "".join(map(str, platforms.review_platforms(desired, state, options, plan)))
        return refusal, " ".join(plan.notes), plan.services["web"].spec

    return review


def test_another_kind_of_machine_emulates_only_if_the_file_asks(reviewed):
    refusal = reviewed([INTEL], "arm64")[0]
    assert re.search(r"i:latest .*linux/arm64.* intel .*linux/amd64", refusal)
    assert "--builder intel" in refusal and "--platform linux/amd64" in refusal
    assert "--builder" not in reviewed([INTEL], "arm64", options=Options(uses_key=True))[0]
    refusal, notes, _ = reviewed([INTEL], "arm64", platform="linux/amd64")
    assert not refusal and "under emulation" in notes
    assert "emulation" not in reviewed([INTEL], "x86_64", platform="linux/amd64")[1]


@pytest.mark.parametrize(
    ("nodes", "given", "advice"),
    [
        ([INTEL], {"platform": "linux/arm64/v8"}, "another image"),
        ([INTEL], {"built": "arm64"}, "--pull"),
        ([INTEL, ARM], {"built": "arm64", "platform": "linux/amd64"}, "--pull"),
        ([INTEL], {"taken": "arm64"}, "docker build --platform linux/amd64"),
        ([INTEL, ARM], ON_ARM, "--builder arm"),
        ([node("intel", "x86_64", availability="drain"), ARM], {}, "--builder arm"),
    ],
)
def test_an_image_that_no_host_of_the_service_can_run_is_refused(reviewed, nodes, given, advice):
    assert advice in reviewed(nodes, "x86_64", **given)[0]


def test_a_service_without_replicas_needs_no_host(reviewed):
    assert not reviewed([INTEL], "arm64", deploy={"replicas": 0})[0]


@pytest.mark.parametrize(("builder", "host", "other"), [("x86_64", "intel", "arm"), ("aarch64", "arm", "intel")])
def test_on_mixed_hosts_tasks_and_their_data_go_where_the_image_runs(reviewed, builder, host, other):
    refusal, notes, spec = reviewed([INTEL, ARM], builder)
    assert not refusal and re.search(r"s_web .*only.* linux/", notes) and f"{other} is linux/" in notes
    suited = platforms.select_suited_nodes([INTEL, ARM], spec["TaskTemplate"]["Placement"]["Platforms"])
    assert [it["ID"] for it in suited] == [host]
    refusal, _, spec = reviewed([INTEL, ARM], builder, volumes=["/srv:/srv"])
    assert not refusal and read_fixed_host(spec) == host


PAIRS = """node.id:arm Node.Hostname:ARM node.role:worker node.platform.os:linux node.platform.arch:aarch64 node.other:a
node.labels.disk:ssd node.labels.Disk:ssd engine.labels.a:b node.ip:10.0.0.0/8 node.ip:10.0.0.2 node.ip:a"""


@pytest.mark.parametrize("operator", ["==", " != ", "="])
@pytest.mark.parametrize("pair", PAIRS.split())
def test_constraints_mean_what_they_mean_to_the_scheduler(pair, operator):
    constraints = [pair.replace(":", operator)]
    for one in (INTEL, ARM):
        assert meets_constraints(one, constraints) == node_satisfies(constraints, msgspec.convert(one, Node))


LIMIT = {"CgroupParent": "/p", "Memory": 2**27, "Shortages": 1}


def build(host, answer, shortages=None):
    """The options that a build gets, and the warnings. With `shortages` it fails, and the agent then counts these."""
    warnings = []

    def post(path, _body):
        if answer is None:
            raise ApiError(path, 404, "page not found")
        return answer

    def builder(_digest, arguments):
        if shortages:
            raise BuildFailed("failed", "output")
        return arguments[1:-1]

    client = SimpleNamespace(post=post, get=lambda _path: {**LIMIT, "Shortages": shortages})
    return limit_builder(builder, client, host, warnings)("d", ["build", "-"]), "".join(warnings)


@pytest.mark.parametrize(
    ("host", "answer", "options", "warning"),
    [
        (INTEL, LIMIT, ["--cgroup-parent=/p"], ""),
        (INTEL, None, [], "builds on intel have no limit: page not found"),
        (INTEL, {"Problem": "why"}, [], "builds on intel have no limit: why"),
        (node("old", "", "20.10.24+dfsg1"), LIMIT, ["--cgroup-parent=/p"], "classic builder"),
        (node("free", "", **{"swarm.build.memory": "unlimited"}), LIMIT, [], ""),
    ],
)
def test_a_build_without_a_limit_says_so(host, answer, options, warning):
    given, warnings = build(host, answer)
    assert given == options and warning in warnings and bool(warnings) == bool(warning)


def test_only_a_build_that_lacked_memory_names_the_limit():
    with pytest.raises(BuildFailed, match=r"limit of 128 MiB.*available.*--builder local"):
        build(INTEL, LIMIT, shortages=2)
    with pytest.raises(BuildFailed, match=r"^failed$"):
        build(INTEL, LIMIT, shortages=1)


async def test_a_builder_that_is_down_is_named_in_plain_words(shop, monkeypatch):  # noqa: F811
    async def refuse(node_id, **_how):
        raise unavailable(node_id)

    await shop.door.store.update(lambda tx: tx.create(make_node("other", "host2")))
    monkeypatch.setattr(shop.door.node, "connect_engine", refuse)
    shop.write(1)
    assert "host2: node other is not available\n" in await shop("deploy --builder host2", code=1)


def test_an_empty_variable_does_not_choose_the_local_engine(monkeypatch):
    monkeypatch.setenv("SWARM_LOCAL_ENGINE", "")
    with pytest.raises(ClientError, match=r"SWARM_LOCAL_ENGINE.* empty"):
        LocalEngine().run_docker("version")


def test_an_exported_node_that_never_described_itself_has_no_platform():
    node = {"ID": "new", "Description": {"Hostname": "new", "Platform": None}}
    assert meets_constraints(node, ["node.hostname==new", "node.platform.os!=linux"])

"""The socket serves every API version from 1.24 on, also in front of an engine that refuses the older ones."""

import pytest

from swarm_agent.api.versions import OLDEST, parse_version, show
from tests.support.private_engine import IMAGE, PrivateEngine, missing
from tests.unit.api.kit import open_door

pytestmark = pytest.mark.skipif(bool(missing()), reason=missing() or "-")

READS = (
    *("/_ping", "/version", "/info", "/networks", "/networks/none", "/events?since=1&until=2", "/services", "/tasks"),
    *(
        "/nodes",
        "/volumes",
        "/images/json",
        "/containers/json",
        "/containers/own/json",
        "/containers/own/logs?stdout=1",
    ),
)


@pytest.fixture(scope="module")
def engine():
    engine = PrivateEngine()
    try:
        engine.environment["DOCKER_MIN_API_VERSION"] = "1.44"  # as in Docker 29.0 to 29.2; 20.10 ignores it
        engine.start("--bridge=none")
        for name in (IMAGE, "other:1"):
            engine.load_image(name)
        engine.docker("run", "--detach", "--name=own", "--stop-signal=KILL", IMAGE)
        yield engine
    finally:
        engine.close()


@pytest.fixture
async def door(engine, tmp_path):
    async with open_door(tmp_path, engine.socket) as door:
        assert (await door.call("POST", "/swarm/init", {}))[0] == 200
        yield door


async def test_each_version_that_the_socket_offers_is_served(door):
    _, offer = await door.call("GET", "/version")
    assert parse_version(offer["MinAPIVersion"]) <= OLDEST
    refused = []
    for minor in range(OLDEST[1], parse_version(offer["ApiVersion"])[1] + 1):
        prefix = f"/v{show((1, minor))}"
        calls = [("GET", path, None) for path in READS]
        calls += [("POST", "/volumes/create", {"Name": "new"}), ("DELETE", "/volumes/new", None)]
        calls += [("POST", "/containers/create?name=new", {"Image": IMAGE}), ("DELETE", "/containers/new", None)]
        for method, path, body in calls:
            status, answer = await door.call(method, prefix + path, body)
            if status >= 400:
                refused.append((method, prefix + path, answer))
    assert refused == []


async def test_the_oldest_clients_filter_of_images_still_applies(door):
    _, images = await door.call("GET", "/v1.24/images/json?filter=other&all=0")
    assert [image["RepoTags"] for image in images] == [["other:1"]]

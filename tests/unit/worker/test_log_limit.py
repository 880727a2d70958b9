"""Each json-file log gets a size limit, unless somebody has chosen one."""

from unittest.mock import AsyncMock

import pytest

from swarm_agent.system.engine import EngineRefusal
from swarm_agent.worker.engine_calls import Engine
from swarm_agent.worker.log_limit import OPTIONS, LogLimit


def engine_with(driver, options):
    engine = AsyncMock(Engine)
    engine.info.return_value = {"LoggingDriver": driver}
    engine.get.return_value = {"HostConfig": {"LogConfig": {"Type": driver, "Config": options}}}
    return engine


async def create(engine, driver, options):
    body = {"Image": "alpine", "HostConfig": {"LogConfig": {"Type": driver, "Config": options}}}
    await LogLimit(engine, "probe").add_to(body)
    return tuple(body["HostConfig"]["LogConfig"].values())


@pytest.mark.parametrize(
    ("default", "own", "expected"),
    [
        (("json-file", {}), ("json-file", {}), OPTIONS),
        (("json-file", {}), ("json-file", {"tag": "a"}), OPTIONS | {"tag": "a"}),
        (("json-file", {}), ("", {"max-file": "7"}), OPTIONS | {"max-file": "7"}),
        (("json-file", {"labels": "a"}), ("", {}), OPTIONS | {"labels": "a"}),
        (("journald", {}), ("json-file", {}), OPTIONS),
        (("local", {"max-size": "1g"}), ("json-file", {}), OPTIONS),  # the engine gives its options only to its driver
    ],
)
async def test_a_log_without_a_size_gets_the_default_limit(default, own, expected):
    assert await create(engine_with(*default), *own) == ("json-file", expected)


@pytest.mark.parametrize(
    ("default", "own"),
    [
        (("json-file", {}), ("json-file", {"max-size": "1g"})),
        (("json-file", {"max-size": "1g"}), ("json-file", {})),
        (("json-file", {}), ("syslog", {})),
        (("journald", {}), ("", {"tag": "a"})),
    ],
)
async def test_a_chosen_size_and_other_drivers_stay(default, own):
    assert await create(engine_with(*default), *own) == own


async def test_a_log_is_limited_although_the_engine_does_not_show_its_options():
    engine = engine_with("json-file", {})
    engine.create.side_effect = EngineRefusal(500, "no space left on device")
    assert await create(engine, "", {}) == ("json-file", OPTIONS)

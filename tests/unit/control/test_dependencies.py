"""The label swarm.task.depends_on is checked when a service is declared."""

from __future__ import annotations

import pytest

from swarm_agent.manager.control import levels
from swarm_agent.model.errors import InvalidArgument
from swarm_agent.model.levels import CURRENT
from swarm_agent.model.service.depends_on import STACK
from swarm_agent.model.service.extensions import DEPENDS_ON, dependencies
from tests.memory_store import memory_store
from tests.unit.control.test_services import create, spec, update


@pytest.fixture
async def store():
    store = memory_store()
    await store.update(lambda tx: levels.raise_to(tx, CURRENT))
    return store


def needing(name, text, stack=""):
    return spec(name, Labels={DEPENDS_ON: text, **({STACK: stack} if stack else {})})


def test_names_are_relative_to_the_stack_and_compose_words_work():
    text = "db : healthy, migrate:service_completed_successfully,/proxy, "
    assert dependencies({DEPENDS_ON: text, STACK: "shop"}) == (
        ("shop_db", "healthy"),
        ("shop_migrate", "completed"),
        ("proxy", "running"),
    )
    assert dependencies({DEPENDS_ON: "db,/db"}) == (("db", "running"),)


@pytest.mark.parametrize(
    ("text", "words"),
    [
        ("db:helthy", r"'helthy'.* running, healthy, completed"),
        ("db:", r"''.* running, healthy, completed"),
        ("db cache", r"'db cache'.* name"),
        (",".join(f"s{number}" for number in range(101)), r"\b101\b.* 100\b"),
        ("WEB", "cycle: web -> web"),
        ("db:completed", r"\bdb .*replicated-job"),
    ],
)
async def test_a_label_that_cannot_work_is_refused(store, text, words):
    await create(store, spec("db"))
    with pytest.raises(InvalidArgument, match=words):
        await create(store, needing("web", text))


async def test_a_cycle_is_refused_by_create_update_and_rollback(store):
    a = await create(store, needing("s_a", "b", "s"))
    await create(store, needing("s_b", "c,elsewhere", "s"))
    with pytest.raises(InvalidArgument, match="cycle: s_c -> s_a -> s_b -> s_c"):
        await create(store, needing("s_c", "a", "s"))
    a = await update(store, a, spec("s_a"))
    await create(store, needing("s_c", "a", "s"))
    for wanted, options in ((needing("s_a", "s_c"), {}), (spec("s_a"), {"rollback": "previous"})):
        with pytest.raises(InvalidArgument, match="cycle: s_a -> "):
            await update(store, a, wanted, **options)

"""The page's deployments come from labels that any client can write."""

from __future__ import annotations

import msgspec
import pytest

from swarm_agent.model.objects import Secret
from swarm_agent.model.specs import SecretSpec
from swarm_agent.overview.deployments import NEWEST, PREFIX, deployments
from tests.unit.overview.test_tracker import World

DATA = "aHVudGVyMg=="


def record(id_: str = "one", **labels: str) -> Secret:
    labels = {"stack": "shop", "number": "1", "user": "anna", "commit": "0a1b2c3-dirty", "result": "running", **labels}
    return Secret(id=id_, spec=SecretSpec(name=id_, data=DATA, labels={PREFIX + key: labels[key] for key in labels}))


async def test_the_page_follows_a_record_without_its_data() -> None:
    world = await World().start()
    await world.put(record(), Secret(id="other", spec=SecretSpec(name="other")))
    [row] = world.look().deployments.values()
    assert (row.stack, row.number, row.user, row.commit) == ("shop", 1, "anna", "0a1b2c3-dirty")
    assert row.time == world.get(Secret, "one").created_at
    await world.put(record(result="failed"))
    assert world.look().deployments["one"].result == "failed"
    state = msgspec.json.encode(world.tracker.state(0)).decode()
    assert "anna" in state and DATA not in state
    await world.store.update(lambda tx: tx.delete(Secret, "one"))
    assert world.look().deployments == {"one": None}


@pytest.mark.parametrize("number", ["", "0", "-1", "1.5", "²", "1\n", pytest.param("9" * 5000, id="huge")])
def test_a_record_needs_a_number(number: str) -> None:
    assert deployments([record(number=number)]) == {}


@pytest.mark.parametrize("stack", ["", "a\nb", "s" * 65])
def test_a_record_needs_a_stack(stack: str) -> None:
    assert deployments([record(stack=stack)]) == {}


def test_other_bad_values_are_bounded() -> None:
    row = deployments([record(user="\u202e" + "u" * 9999, commit="<b>", result="constructor", restores="x")])["one"]
    assert (row.user, row.commit, row.result, row.restores) == ("u" * 63, "", "unknown", 0)


def test_a_long_history_hides_no_other_stack() -> None:
    rows = deployments([record(stack="blog"), *(record(str(n), number=str(n)) for n in range(1, 101))])
    assert set(rows) == {"one", *(str(100 - back) for back in range(NEWEST))}

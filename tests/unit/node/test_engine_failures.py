"""An engine's failure says nothing about what the host has."""

from types import SimpleNamespace
from unittest.mock import AsyncMock

import pytest

from swarm_agent.images.inventory import list_images
from swarm_agent.images.references import ImageInfo
from swarm_agent.system.engine import refusal
from swarm_agent.worker.runner import Runner


async def test_the_list_of_images_outlasts_a_removal():
    engine = SimpleNamespace(get=AsyncMock(side_effect=[refusal(404, b"no such snapshot"), [ImageInfo("a")]]))
    assert list(await list_images(engine)) == ["a"]


@pytest.mark.parametrize(("status", "written"), [(404, []), (500, ["/app/db"])])
async def test_written_files_are_forgotten_only_with_their_copy(status, written):
    contents = SimpleNamespace(written=AsyncMock(side_effect=refusal(status, b"")))
    runner = SimpleNamespace(
        host=SimpleNamespace(contents=contents),
        task=SimpleNamespace(service_labels={}),
        status=SimpleNamespace(written=["/app/db"]),
    )
    assert await Runner._written(runner) == written

"""A deployment deletes files that exist only in a volume and on another machine only with consent."""

import json
import shutil
from dataclasses import replace

import pytest

from swarm_client.api.answers import parse_answer, to_json
from swarm_client.deploy.checks.machine import DELETE, check_machine
from swarm_client.resources.origins import Entry

from .test_merged_folders import WEB, World
from .test_ownership import COMMIT, origin, sh


@pytest.mark.parametrize("result", ["succeeded", "failed"])
@pytest.mark.parametrize(
    ("on_server", "is_same_checkout", "stops"),
    [
        ("rm -rf .git", False, True),
        ("git rm -q --cached www/photo", False, True),
        ("rm -rf .git", True, False),
        ("true", False, False),
        ("echo x > notes", False, False),
    ],
)
def test_only_untracked_files_of_another_machine_need_consent(tmp_path, on_server, is_same_checkout, stops, result):
    world = World(tmp_path)
    (world.folder / "compose.yaml").write_text(json.dumps({"services": {"web": WEB}}))
    sh(world.folder, f"echo a > www/logo; echo b > www/photo; git init -q; {COMMIT} first; {on_server}")
    entry = parse_answer(Entry, {**to_json(origin(world.folder, "compose.yaml")), "Number": 1, "Result": result})
    world.deploy()
    if not is_same_checkout:
        world.folder = shutil.copytree(world.folder, tmp_path / "laptop")
    (world.folder / "www/photo").unlink()

    def list_deletions():
        plan, (desired, state) = world.plan(), world.planned_from
        found = check_machine(
            desired, replace(state, history=[entry]), plan, origin(world.folder, "compose.yaml"), dict
        )
        return [it.words for it in found if it.kind is DELETE and "www/photo" in it.fact]

    assert list_deletions() == (["delete:./www"] if stops else [])
    world.services = {"web": {**WEB, "labels": {"swarm.volumes.data": "./www"}}}  # the remedy
    assert not list_deletions() and not world.deploy() and (world.volume / "photo").exists()

"""A deployment deletes files that exist only in a volume and on another machine only with consent."""

import json
import shutil
from dataclasses import replace

import pytest

from swarm_client.api.answers import to_json
from swarm_client.deploy.checks import uploads
from swarm_client.deploy.data.outer_folders import check_outer_folders
from swarm_client.resources.origins import Entry, parse_entry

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
    entry = parse_entry({**to_json(origin(world.folder, "compose.yaml")), "Number": 1, "Result": result})
    world.deploy()
    if not is_same_checkout:
        world.folder = shutil.copytree(world.folder, tmp_path / "laptop")
    (world.folder / "www/photo").unlink()

    history, expected = [entry], ["delete:./www"] if stops else []

    def list_deletions():
        world.plan()
        desired, state = world.planned_from
        found = uploads.check_deployment(desired, replace(state, history=history), origin(world.folder, "compose.yaml"))
        return [it.words for it in found if "www/photo" in it.fact]

    assert list_deletions() == expected
    as_preview = replace(world.planned_from[0], preview={"branch": "a"})
    assert not list(uploads.check_deployment(as_preview, world.planned_from[1], origin(world.folder, "compose.yaml")))
    plan, [checkout] = world.plan(), origin(world.folder, "compose.yaml").inputs.checkouts
    as_rollback = uploads.check_rollback(replace(world.planned_from[1], history=history), plan, "other", checkout)
    assert [it.words for it in as_rollback] == expected

    world.services = {"web": {**WEB, "labels": {"swarm.volumes.data": "./www"}}}  # the remedy
    assert not list_deletions() and not world.deploy() and (world.volume / "photo").exists()
    history.append(Entry(number=2, commit="abc", result="succeeded"))
    world.services = {"web": WEB}  # a later commit reverts it
    assert list_deletions() == expected
    del history[0]
    assert list_deletions() == ["delete:./www"]


@pytest.mark.parametrize(
    ("scripts", "stops"),
    [
        (["echo dev > www/photo"], True),
        (["true", "git clean -fq"], True),
        (["git rm -q www/logo"], False),
        (["echo new > www/logo; echo new > www/draft"], False),
        ([f"{COMMIT} photo", f"rm www/photo; {COMMIT} gone"], False),
    ],
)
def test_a_file_is_guarded_until_git_has_it_even_if_this_machine_had_a_copy(tmp_path, scripts, stops):
    world, history = World(tmp_path), []
    (world.folder / "compose.yaml").write_text(json.dumps({"services": {"web": WEB}}))
    sh(world.folder, f"echo a > www/logo; echo a > www/icon; git init -q; {COMMIT} first; echo b > www/photo")
    laptop = shutil.copytree(world.folder, tmp_path / "laptop")
    for script in scripts:
        history.append(parse_entry({**to_json(origin(world.folder, "compose.yaml")), "Result": "succeeded"}))
        world.deploy()
        world.folder = laptop
        sh(laptop, script)
    world.plan()
    desired, state = world.planned_from
    found = uploads.check_deployment(desired, replace(state, history=history), origin(laptop, "compose.yaml"))
    assert [it.fact.endswith(" replace ./www/photo") for it in found] == [True] * stops


def test_a_sent_folder_outside_of_the_project_gets_one_note(tmp_path):
    world = World(tmp_path)
    sh(world.folder, "mkdir ../shared; echo a > ../shared/logo")
    world.services = {"web": {**WEB, "volumes": ["../shared:/www"]}}
    plan = world.plan()
    [note] = check_outer_folders(world.planned_from[0], plan)
    assert (note.words, note.severity.value) == ("unshared:../shared", "note")

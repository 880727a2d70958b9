"""Replicas share a writable folder, and a deployed folder follows the rules of secret files."""

import subprocess

from swarm_client.api.parts import container_of, file_name_of, labels_of
from tests.support.findings import refusals_of

from .test_merged_folders import WEB, world  # noqa: F401

# ruff: noqa: F811
REPLICAS = {**WEB, "scale": 2}


def test_two_replicas_get_one_shared_volume_without_a_question(world):
    world.services = {"web": REPLICAS}
    assert world.deploy() == "" and world.files() == {"page": "1"}
    assert (world.mount()["Source"], labels_of(world.specs["s_web"])["swarm.volumes"]) == ("s.www", "shared")


def test_replicas_with_copies_move_to_one_host_only_with_consent(world):
    world.services = {"web": {**REPLICAS, "labels": {"swarm.volumes.content": "/www"}}}
    world.deploy()
    world.services = {"web": REPLICAS}
    [refusal] = refusals_of(plan := world.plan())
    assert "--allow new-volume:s.www" in refusal
    world.apply(plan)
    assert world.deploy() == "" and world.mount()["Source"] == "s.www"


def test_the_ignored_env_file_of_replicas_stays_with_fewer_replicas(world):
    for name, text in {"manage.py": "", ".env": "PASSWORD=hunter2", ".gitignore": ".env"}.items():
        world.edit(name, text)
    subprocess.run(["git", "init", "-q"], cwd=world.folder, check=True)
    for web in (REPLICAS, WEB):
        world.services = {"web": web}
        world.apply(world.plan())
        assert list(map(file_name_of, container_of(world.specs["s_web"])["Configs"])) == ["/www/.env"]


def test_a_merge_removes_the_env_file_from_a_folder_that_has_become_a_site(world):
    world.edit(".env", "PASSWORD=hunter2")
    assert world.deploy() == "" and ".env" in world.files()
    world.edit("index.html", "hello")
    assert world.deploy() == "" and sorted(world.files()) == ["index.html", "page"]

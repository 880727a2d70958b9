"""Replicas share a writable folder, and a deployed folder follows the rules of secret files."""

import subprocess

import pytest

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


def test_a_site_loses_its_env_file_also_if_git_has_begun_to_ignore_it(world):
    world.edit(".env", "PASSWORD=hunter2")
    world.deploy()
    for name, text in {"index.html": "hello", ".gitignore": ".env"}.items():
        world.edit(name, text)
    subprocess.run(["git", "init", "-q"], cwd=world.folder, check=True)
    assert world.deploy() == "" and sorted(world.files()) == ["index.html", "page"]


def test_a_reader_gets_no_config_at_a_path_that_its_volume_lacks(world):
    """The engine cannot create a mount point in a read-only volume."""
    for name, text in {"artisan": "", ".env": "PASSWORD=hunter2", ".gitignore": ".env"}.items():
        world.edit(name, text)
    subprocess.run(["git", "init", "-q"], cwd=world.folder, check=True)
    readers = {"front": "./www:/usr/share/nginx/html:ro", "mail": "./www:/www:ro"}
    world.services = {"web": REPLICAS, **{name: {"image": "i", "volumes": [it]} for name, it in readers.items()}}
    changes = world.plan().services
    assert [name for name, it in changes.items() if container_of(it.spec).get("Configs")] == ["web"]


@pytest.mark.parametrize(
    ("image", "volumes", "labels", "is_refused"),
    [
        ("postgres", ["./www:/var/lib/postgresql/data"], {}, True),
        ("postgres", ["/srv/db:/var/lib/postgresql/data"], {}, True),
        ("redis", ["./www:/data"], {}, True),
        ("redis", ["./www:/data"], {"swarm.volumes": "shared"}, False),
        ("wiki", ["./www:/data"], {}, False),
    ],
)
def test_replicas_of_a_database_share_no_files(world, image, volumes, labels, is_refused):
    world.services = {"web": {**REPLICAS, "image": image, "volumes": volumes, "labels": labels}}
    assert any("destroys the data" in it for it in refusals_of(world.plan())) == is_refused

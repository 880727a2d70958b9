"""The labels of a stack that borrows a volume neither back it up nor make it managed."""

import re

import pytest

from swarm_agent.manager.backups.health import assess_backups
from swarm_agent.manager.backups.sets import list_partners
from swarm_agent.manager.control import backup_plans, services
from swarm_agent.manager.control.volume_defaults import with_default
from swarm_agent.manager.orchestrator.tasks import new_task
from swarm_agent.model.backup.backups import BackupState
from swarm_agent.model.errors import InvalidArgument
from swarm_agent.model.objects import Service
from swarm_agent.model.volume.volumes import Volume
from tests.unit.access.world import MARK, World, declare, spec, volume

MANAGED = {"swarm.volumes": "managed"}
BACKUP = MANAGED | {"swarm.backup.repository": "cluster", "swarm.backup.password": "key"}
GRANT = "volume-ro=blog_data"


def blog(labels):
    return spec(f"blog_{MARK}", labels, stack="blog", Mounts=[volume("blog_data", "blog")])


def shop(labels, name="blog_data", *, read_only=True):
    return spec(labels=labels, Mounts=[volume("shop_data"), volume(name, "", Target="/other", ReadOnly=read_only)])


def read_coverage(world):
    return {name: (it.plan.password_secret, it.together) for name, it in backup_plans.uses(world.tx).items()}


@pytest.fixture
def world():
    world = World()
    declare(world.tx, blog(MANAGED))
    return world


def test_no_client_backs_up_a_borrowed_volume_and_the_remedy_works(world):
    assert "swarm.backup.volumes" in world.refusal(shop(BACKUP), GRANT)
    with pytest.raises(InvalidArgument, match=r"owner.*swarm\.backup\.volumes"):
        declare(world.tx, shop(BACKUP))
    assert world.refusal(shop(BACKUP | {"swarm.backup.volumes": "/data"}), GRANT) == ""
    assert re.search(r"owner.*swarm\.backup\.volumes", world.refusal(shop(BACKUP), GRANT))
    assert world.refusal(blog(BACKUP), stacks=["blog"]) == ""
    assert read_coverage(world)["blog_data"] == ("blog_key", ("blog_data",))


def test_only_an_administrator_takes_over_from_a_stack_that_has_gone(world):
    services.remove_service(world.tx, f"blog_{MARK}")
    assert re.search(r"owner.*swarm\.backup\.volumes", world.refusal(shop(BACKUP), GRANT))
    declare(world.tx, shop(BACKUP))
    assert world.refusal(shop(BACKUP | {"a": "b"})) == ""
    assert "blog_data" in read_coverage(world)


def test_only_the_sole_writer_backs_up_a_volume_of_no_stack(world):
    assert re.search(r"owner.*swarm\.backup\.volumes", world.refusal(shop(BACKUP, "uploads"), "volume=uploads"))
    declare(world.tx, spec("ftp", MANAGED, stack="", Mounts=[volume("uploads", "")]))
    assert re.search(
        r"owner.*swarm\.backup\.volumes", world.refusal(shop(BACKUP, "uploads", read_only=False), "volume=uploads")
    )
    services.remove_service(world.tx, "ftp")
    assert world.refusal(shop(BACKUP, "uploads", read_only=False), "volume=uploads") == ""


def test_backups_from_an_older_release_go_on_with_a_warning_until_the_owner_takes_over(world):
    borrower = world.tx.create(Service(id="old", spec=shop(BACKUP)))
    world.tx.create(new_task(borrower, "task", world.tx.now))
    world.tx.create(BackupState(id="v-blog"))
    assert world.refusal(shop(BACKUP | {"a": "b"})) == ""
    assert read_coverage(world)["blog_data"] == ("shop_key", ("blog_data", "shop_data"))
    assert re.search(r"shop_web .*borrows.* blog", assess_backups(world.tx, "v-blog", 0).warning)

    with pytest.raises(InvalidArgument, match=r"shop_web .*blog_data .*password"):
        declare(world.tx, blog(BACKUP))
    declare(world.tx, blog(BACKUP | {"swarm.backup.repository": "/backups"}))
    assert read_coverage(world) == {
        "blog_data": ("blog_key", ("blog_data",)),
        "shop_data": ("shop_key", ("shop_data",)),
    }
    assert "borrows" not in assess_backups(world.tx, "v-blog", 0).warning
    assert world.refusal(shop(BACKUP)) == ""


def test_a_borrower_does_not_bind_an_unmanaged_volume_to_one_host(world):
    cache = spec("blog_cache", stack="blog", Mounts=[volume("blog_local", "blog")])
    world.tx.create(Service(id="cache", spec=cache))  # without the default's label
    borrower = spec("shop_app", stack="shop", Mounts=[volume("blog_local")])
    assert "swarm.volumes" not in with_default(world.tx, borrower).labels
    assert "swarm.volumes to local" in world.refusal(shop(MANAGED, "blog_local"), "volume-ro=blog_local")
    assert world.refusal(shop({"swarm.volumes": "local"}, "blog_local"), "volume-ro=blog_local") == ""


def test_a_restore_of_the_borrowers_volumes_together_leaves_the_borrowed_one_alone(world):
    world.tx.create(Service(id="old", spec=shop(BACKUP)))
    world.tx.create(BackupState(id="v-blog"))
    own = world.tx.create(Volume(id="v-shop", name="shop_data"))
    assert list_partners(world.tx, own) == []
    services.remove_service(world.tx, f"blog_{MARK}")  # as after a rename
    assert [partner.name for _, partner in list_partners(world.tx, own)] == ["blog_data"]

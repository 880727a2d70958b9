"""Which account of an image gets a private file."""

import pytest

from swarm_agent.model.specs import ContainerSpec
from swarm_agent.worker.private_files import choose_reader, is_for_root

BUSYBOX = "root:x:0:0::/:\nnobody:x:65534:65534::/:\n"
DEBIAN = BUSYBOX + "www-data:x:33:33::/:\n_apt:x:100:65534::/:\nmessagebus:x:101:102::/:\n"
MONGO = DEBIAN + "mongodb:x:999:998::/:\n"
UBUNTU = "ubuntu:x:1000:1000::/:\n"


@pytest.mark.parametrize(
    ("user", "passwd", "env", "reader"),
    [
        ("mongodb", MONGO, {}, (999, 998)),
        ("1234:5", MONGO, {}, (1234, 5)),
        ("", MONGO, {}, (999, 998)),
        ("root", BUSYBOX + "guest:x:405:100::/:\npostgres:x:70:70::/:\n", {}, (70, 70)),
        ("", DEBIAN, {}, (33, 33)),
        ("", BUSYBOX, {}, (65534, 65534)),
        ("", "", {}, (0, 0)),
        ("", MONGO, {"PUID": "1000", "PGID": "100"}, (1000, 100)),
        ("", MONGO + "postfix:x:105:105::/:\n", {}, (0, 0)),
        ("", MONGO + UBUNTU, {}, (999, 998)),
        ("", DEBIAN + UBUNTU, {}, (1000, 1000)),
    ],
)
def test_the_reader_is_the_user_or_the_one_account_that_root_may_become(user, passwd, env, reader):
    assert choose_reader(ContainerSpec(), user, env, passwd, "") == reader


@pytest.mark.parametrize(
    ("added", "reader"), [([], (0, 0)), (["CAP_SETUID"], (0, 0)), (["setuid", "dac_override"], (999, 998))]
)
def test_root_without_its_capabilities_can_still_read(added, reader):
    spec = ContainerSpec(capability_drop=["ALL"], capability_add=added)
    assert choose_reader(spec, "", {}, MONGO, "") == reader


def test_root_keeps_the_files_whose_owner_its_programs_check():
    assert all(map(is_for_root, ["/root/.netrc", "/etc/ssh/ssh_host_rsa_key", "/etc/cron.d/a", "/etc/sudoers.d/a"]))
    assert not any(map(is_for_root, ["/rootfs/key", "/run/secrets/root/key", "/etc/ssl/key", "/home/git/.ssh/id"]))


@pytest.mark.parametrize(
    ("image", "reader"),
    [("mongo:8@sha256:0", (999, 998)), ("registry.test/mail/postfix-relay", (105, 105)), ("mongo/tools", (0, 0))],
)
def test_among_several_accounts_the_images_name_decides_or_root_keeps_the_file(image, reader):
    passwd = MONGO + UBUNTU + "postfix:x:105:105::/:\n"
    assert choose_reader(ContainerSpec(image=image), "", {}, passwd, "") == reader

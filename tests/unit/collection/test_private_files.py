"""A private file stays private, and one that a service has today is closed only with consent."""

import os

import pytest

from .test_history import shop  # noqa: F401

# ruff: noqa: F811
LABEL = "swarm.task.private_files"
OPEN = ("0", "0", 0o444)


async def deploy(shop, mode, version=1, owner=None, project_mode=0o755, line="deploy", code=0, **more):
    """Deploy one file as a secret and as a mount. Return the owners and modes of both, and the output."""
    shop.write(version, volumes=["./key:/etc/key:ro"], **more)
    shop.folder.chmod(project_mode)
    (shop.folder / "compose.yaml").chmod(project_mode & 0o666)
    (shop.folder / "key").chmod(mode)
    if owner:
        os.chown(shop.folder / "key", *owner)
    output, spec = await shop(line, code), shop.spec().task_template.container
    return [(it.file.uid, it.file.gid, it.file.mode) for it in (*spec.secrets, *spec.configs)], output


@pytest.mark.parametrize("mode", [0o400, 0o600, 0o640])
async def test_a_private_file_is_for_its_reader(shop, mode):
    assert (await deploy(shop, mode))[0] == [("auto", "auto", mode)] * 2
    assert "no changes" in (await deploy(shop, mode))[1]
    assert (await deploy(shop, 0o644))[0] == [OPEN] * 2


@pytest.mark.skipif(os.geteuid() != 0, reason="chown needs root")
@pytest.mark.parametrize(("owner", "mode"), [((999, 998), 0o400), ((0, 70), 0o640)])
async def test_a_file_keeps_the_owner_that_it_was_given(shop, owner, mode):
    assert (await deploy(shop, mode, owner=owner))[0] == [(*map(str, owner), mode)] * 2


async def test_a_strict_umask_makes_only_secrets_private(shop):
    assert (await deploy(shop, 0o600, project_mode=0o700))[0] == [("auto", "auto", 0o600)] * 2
    (shop.folder / "page").touch(0o600)
    for labels, owner in (({}, OPEN), ({LABEL: "true"}, ("auto", "auto", 0o600))):
        await shop.deploy(1, volumes=["./page:/page:ro"], labels=labels)
        [page] = shop.spec().task_template.container.configs
        assert (page.file.uid, page.file.gid, page.file.mode) == owner


async def test_closing_a_deployed_file_needs_consent_once(shop):
    await deploy(shop, 0o644)
    owners, output = await deploy(shop, 0o600, code=1)
    assert owners == [OPEN] * 2 and "--allow private:web" in output
    assert (await deploy(shop, 0o600, line="deploy --allow private:web"))[0] == [("auto", "auto", 0o600)] * 2
    await deploy(shop, 0o600, version=2)
    assert (await deploy(shop, 0o600, labels={LABEL: "false"}))[0] == [OPEN] * 2
    assert (await deploy(shop, 0o600, labels={LABEL: "true"}))[0] == [("auto", "auto", 0o600)] * 2


async def test_a_service_with_one_user_is_not_asked(shop):
    await deploy(shop, 0o644, user="70")
    assert (await deploy(shop, 0o600, user="70"))[0] == [("auto", "auto", 0o600)] * 2


async def test_the_stored_variables_are_as_private_as_their_file_also_from_a_clone(shop):
    (shop.folder / ".env").touch(0o600)
    (shop.folder / ".env").write_text("PASSWORD=hunter2")
    shop.write(1, volumes=["./.env:/app/.env:ro"])
    await shop("env import .env")
    await shop("deploy")
    (shop.folder / ".env").unlink()
    assert "no changes" in await shop("deploy")
    [config] = shop.spec().task_template.container.configs
    assert (config.file.uid, config.file.mode) == ("auto", 0o600)


async def test_the_files_own_keys_win(shop):
    owners, _output = await deploy(shop, 0o600, secrets=[{"source": "key", "uid": "70", "mode": 0o440}])
    assert owners[0] == ("70", "0", 0o440)


@pytest.mark.parametrize(
    ("outer", "inner", "found"),
    [(0o755, 0o755, OPEN), (0o700, 0o755, ("auto", "auto", 0o600)), (0o755, 0o750, ("auto", "auto", 0o640))],
)
async def test_a_file_in_a_private_folder_is_private(shop, outer, inner, found):
    shop.write(1, volumes=["./certs:/certs:ro"])
    (shop.folder / "certs/live").mkdir(parents=True)
    (shop.folder / "certs/live/key").write_text("key")
    for path, mode in {"compose.yaml": 0o644, "certs": outer, "certs/live": inner, "certs/live/key": 0o644}.items():
        (shop.folder / path).chmod(mode)
    await shop("deploy")
    assert [(it.file.uid, it.file.gid, it.file.mode) for it in shop.spec().task_template.container.configs] == [found]

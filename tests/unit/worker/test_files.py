"""Secrets and configs: the planned files and how they are written on the host."""

from __future__ import annotations

import base64
import os
from pathlib import Path

import pytest

from swarm_agent.model.objects import Config, Secret
from swarm_agent.model.specs import (
    ConfigReference,
    ConfigSpec,
    ContainerSpec,
    Driver,
    FileTarget,
    RuntimeTarget,
    SecretReference,
    SecretSpec,
)
from swarm_agent.worker.files import (
    Confinement,
    FilesError,
    FileStore,
    MissingDependency,
    PlannedFile,
    confinement,
    filesystem_of,
    plan_files,
)
from swarm_agent.worker.gotemplate import TemplateError


def secret(data: bytes, templating: Driver | None = None) -> dict[str, Secret]:
    return {"s": Secret(id="s", spec=SecretSpec(data=base64.b64encode(data).decode(), templating=templating))}


def config(data: bytes, templating: Driver | None = None) -> dict[str, Config]:
    return {"c": Config(id="c", spec=ConfigSpec(data=base64.b64encode(data).decode(), templating=templating))}


def spec(target: str = "pass", *, uid: str = "0", conf: str = "", env: tuple[str, ...] = ()) -> ContainerSpec:
    secrets = [SecretReference(file=FileTarget(name=target, uid=uid, gid="7", mode=0o400), secret_id="s")]
    configs = [ConfigReference(file=FileTarget(name=conf, mode=0o444), config_id="c")] if conf else []
    return ContainerSpec(secrets=secrets, configs=configs, env=list(env))


@pytest.mark.parametrize(
    ("name", "target"),
    [("pass", "/run/secrets/pass"), ("sub/pass", "/run/secrets/sub/pass"), ("/etc/key", "/etc/key")],
)
def test_a_secret_is_mounted_below_run_secrets_unless_its_path_is_absolute(name: str, target: str) -> None:
    assert plan_files(spec(name), secret(b"x"), {}, {}) == [PlannedFile(target, b"x", 0, 7, 0o400)]


def test_a_config_appears_below_the_root() -> None:
    planned = plan_files(spec(conf="app.conf"), secret(b"x"), config(b"y"), {})
    assert planned[1] == PlannedFile("/app.conf", b"y", 0, 0, 0o444)


def test_a_runtime_config_creates_no_file() -> None:
    only = ContainerSpec(configs=[ConfigReference(runtime=RuntimeTarget(), config_id="c")])
    assert plan_files(only, {}, config(b"y"), {}) == []


def test_templated_payloads_see_context_env_secrets_and_configs() -> None:
    golang = Driver(name="golang")
    text = b'{{.Service.Name}} {{env "A"}} {{secret "pass"}} {{config "app.conf" | len}}'
    planned = plan_files(
        spec(conf="app.conf", env=("A=1=2",)), secret(b"pw"), config(text, golang), {"Service": {"Name": "web"}}
    )
    assert planned[1].data == f"web 1=2 pw {len(text)}".encode()


def test_env_in_a_payload_returns_the_first_value_or_an_empty_string() -> None:
    golang = Driver(name="golang")
    text = b'<{{env "A"}}{{env "NO"}}{{env "BARE"}}>'
    planned = plan_files(spec(conf="app.conf", env=("A=1", "A=2", "BARE")), secret(b""), config(text, golang), {})
    assert planned[1].data == b"<1>"


@pytest.mark.parametrize("text", [b'{{secret "no"}}', b"{{.No}}", b"{{"])
def test_a_payload_that_cannot_be_expanded_is_an_error(text: bytes) -> None:
    with pytest.raises(TemplateError, match=r"expanding config app\.conf failed"):
        plan_files(spec(conf="app.conf"), secret(b"x"), config(text, Driver(name="golang")), {})


def test_a_missing_secret_is_reported_by_id() -> None:
    with pytest.raises(MissingDependency, match=r"secret .*\(s\)"):
        plan_files(spec(), {}, {}, {})


@pytest.mark.parametrize("uid", ["root", "-1", "1.5"])
def test_owners_must_be_numeric(uid: str) -> None:
    with pytest.raises(FilesError, match=rf"owner .*{uid}.* number"):
        plan_files(spec(uid=uid), secret(b"x"), {}, {})


@pytest.mark.parametrize("coded", ["_-8", "_-8=", "/+8=", "/+8"])
def test_both_alphabets_of_base64_are_read(coded: str) -> None:
    secrets = {"s": Secret(id="s", spec=SecretSpec(data=coded))}
    assert plan_files(spec(), secrets, {}, {})[0].data == b"\xff\xef"


def test_the_file_system_of_a_path() -> None:
    assert filesystem_of(Path("/dev/shm")) == "tmpfs"
    assert filesystem_of(Path("/proc")) == "proc"
    assert filesystem_of(Path("/nowhere")) == ""


@pytest.mark.skipif(os.geteuid() != 0, reason="owners can be set by root only")
def test_files_are_written_with_owner_and_mode_and_removed(tmp_path: Path) -> None:
    store = FileStore(tmp_path / "tasks")
    files = [PlannedFile("/run/secrets/a", b"one", 1000, 50, 0o440), PlannedFile("/b", b"", 0, 0, 0o777)]
    try:
        store.write("t", files)
        mounts = store.write("t", files)  # again, as after a crash between writing and creating
        assert [mount.target for mount in mounts] == ["/run/secrets/a", "/b"]
        facts = Path(mounts[0].source).stat()
        assert (facts.st_uid, facts.st_gid, facts.st_mode & 0o7777) == (1000, 50, 0o440)
        assert Path(mounts[0].source).read_bytes() == b"one"
        assert store.root.stat().st_mode & 0o777 == 0o700
        assert filesystem_of(store.root) == "tmpfs"
        store.remove("t")
        assert store.tasks() == []
    finally:
        store.remove_all()
    assert not store.root.exists()


@pytest.mark.parametrize(
    ("options", "folder", "expected"),
    [
        (["name=seccomp,profile=builtin"], "/srv/1.2", Confinement()),
        (["name=userns"], "/var/lib/docker/100000.165536", Confinement(100000, 165536)),
        (["name=selinux"], "/var/lib/docker", Confinement(selinux=True)),
        (None, "/var/lib/docker", Confinement()),
    ],
)
def test_how_the_engine_confines_containers(options, folder, expected) -> None:
    assert confinement({"SecurityOptions": options, "DockerRootDir": folder}) == expected


@pytest.mark.skipif(os.geteuid() != 0, reason="owners and labels can be set by root only")
def test_files_get_the_remapped_owner_and_the_containers_label(tmp_path: Path) -> None:
    store, label = FileStore(tmp_path / "tasks"), "system_u:object_r:container_file_t:s0:c1,c2"
    try:
        [mount] = store.write("t", [PlannedFile("/a", b"one", 1000, 50, 0o400)], (100000, 200000))
        store.label("t", label)
        facts = Path(mount.source).stat()
        assert (facts.st_uid, facts.st_gid) == (101000, 200050)
        assert os.getxattr(mount.source, "security.selinux").rstrip(b"\0") == label.encode()
    finally:
        store.remove_all()

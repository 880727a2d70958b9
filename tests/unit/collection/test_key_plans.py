"""The plan of `swarm deploy` with an access key: what passes, and how a refusal reads."""

import asyncio
import contextlib
import re
import socket
import threading
import time
from pathlib import Path
from unittest.mock import AsyncMock

import pytest
from msgspec.structs import replace

from swarm_agent.api.keyed import images
from swarm_agent.api.listener import KEY_SOCKET
from swarm_agent.model.objects import Service
from swarm_agent.model.service.depends_on import STACK
from swarm_agent.model.specs import Ulimit
from swarm_agent.model.stack.access import AccessKey
from swarm_agent.model.volume.volumes import Volume, VolumeState
from swarm_cli.main import main
from swarm_cli.project import logs
from swarm_client.transport.manager import Manager
from tests.support.waiting import until
from tests.unit.api.keyed_kit import open_keyed
from tests.unit.api.kit import NODE_ID
from tests.unit.collection.test_deploy import project

__all__ = ["project"]

EXAMPLES = Path(__file__).parents[3] / "examples"
GREEDY = """\
services:
  app:
    image: app:1
    volumes: [/srv/media:/media]
    privileged: true
    security_opt: ["seccomp=unconfined"]
    cap_add: [NET_ADMIN]
    ports: ["443:443"]
    deploy:
      labels:
        a: b
        swarm.task.depends_on: /blog_web
"""
BORROWING = """\
services:
  app: {image: "app:1", networks: [proxy]}
networks:
  proxy: {external: true}
"""


async def copy(reader, writer):
    try:
        while data := await reader.read(65536):
            writer.write(data)
    finally:
        writer.close()


@pytest.fixture
async def swarm_as_ci(upgraded, project, capsys, monkeypatch):
    """Runs the command with the key ci."""

    async def log_in(reader, writer):
        answers, requests = await asyncio.open_unix_connection(str(upgraded.path.with_name(KEY_SOCKET)))
        requests.write(b"ci\n")
        await asyncio.gather(copy(reader, requests), copy(answers, writer), return_exceptions=True)

    async def run(words):
        code = await asyncio.to_thread(main, [*words.split(), "--host", f"unix://{path}"])
        return code, "".join(capsys.readouterr())

    monkeypatch.setattr(images, "_require", AsyncMock())  # it asks the hosts for their copies, and there are no hosts
    path = upgraded.path.with_name("login.sock")
    async with open_keyed(upgraded):
        server = await asyncio.start_unix_server(log_in, str(path))
        yield run
        server.close()


async def change_grant(cluster, **changes):
    key = cluster.store.view().get(AccessKey, "ci")
    await cluster.store.update(lambda tx: tx.update(replace(key, grant=replace(key.grant, **changes))))


@pytest.fixture
def plan(upgraded, project, swarm_as_ci):
    """Plans a file as the stack shop, with these entries in the key's grant."""

    async def run(text, *allow):
        await change_grant(upgraded, allow=list(allow))
        (project / "compose.yaml").write_text(text)
        return await swarm_as_ci("deploy --dry-run -p shop")

    return run


@pytest.mark.parametrize("example", ["notes", "notes-ha"])
async def test_the_examples_need_no_grant(plan, project, example):
    (project / ".env").write_text("DB_PASSWORD=a\nBACKUP_PASSWORD=b\n")
    code, output = await plan(re.sub("build: .*", "image: app:1", (EXAMPLES / example / "compose.yaml").read_text()))
    assert code == 0 and "db" in output, output


async def test_the_folders_of_a_project_need_no_grant(plan, project):
    (project / "site").mkdir()
    (project / "site" / "index.html").write_text("a")
    mounts = "[./site:/site:ro, ./data:/data, ./s:/etc/s:ro, /kept]"
    code, output = await plan(f"services: {{app: {{image: 'app:1', volumes: {mounts}}}}}")
    assert code == 0, output


async def test_each_refusal_has_its_line_and_its_grant(plan):
    code, output = await plan(GREEDY)
    found = re.findall(r"compose.yaml:(\d+): .* --allow ([^\s,]+)", output)
    assert code == 1 and sorted((int(line), grant) for line, grant in found) == [
        (4, "bind=/srv/media"),
        (5, "privileged=true"),
        (6, "security=seccomp:unconfined"),
        (7, "capability=NET_ADMIN"),
        (8, "port=443/tcp"),
        (12, "service=blog_web"),
    ], output
    code, output = await plan(GREEDY, *(grant for _, grant in found))
    assert code == 0, output


async def test_an_external_network_needs_a_grant_whether_it_exists_or_not(plan, upgraded):
    missing = await plan(BORROWING)
    await upgraded.call("POST", "/networks/create", {"Name": "proxy", "Driver": "overlay"})
    assert await plan(BORROWING) == missing
    assert missing[0] == 1 and re.search("compose.yaml:4: .* --allow network=proxy", missing[1]), missing
    code, output = await plan(BORROWING, "network=proxy")
    assert code == 0, output


async def test_a_network_of_another_stack_is_shared_by_name_with_the_grant_that_its_refusal_names(plan, upgraded):
    await upgraded.call("POST", "/networks/create", {"Name": "proxy", "Driver": "overlay"})
    text = BORROWING.replace("external: true", "name: proxy")
    assert "--allow network=proxy" in (await plan(text))[1]
    assert (await plan(text, "network=proxy"))[0] == 0


async def test_a_wrong_stack_or_role_is_the_only_error(swarm_as_ci, upgraded, project, monkeypatch):
    monkeypatch.setattr(Manager, "uses_key", True)
    (project / "compose.yaml").write_text("services: {app: {image: 'app:${TAG:?}', env_file: .env}}")
    for verb in ("deploy", "restart", "rollback"):
        assert await swarm_as_ci(f"{verb} -p blog") == (1, "error: the access key ci is for stack shop, not for blog\n")
    await change_grant(upgraded, role="view")
    for verb in ("deploy", "restart", "rollback"):
        refusal = "error: this request needs the role deploy, but the access key ci has the role view\n"
        assert await swarm_as_ci(f"{verb} -p shop") == (1, refusal)


async def test_a_key_takes_down_a_run(swarm_as_ci, upgraded):
    _, run = await upgraded.call("POST", "/swarm-agent/v1/runs", {"Service": "shop_web", "Detach": True})
    short = run["Name"].removeprefix("shop_")
    code, output = await swarm_as_ci(f"down -p shop {short}")
    assert code == 0, output
    assert sorted(it.spec.name for it in upgraded.store.view().all(Service)) == ["blog_web", "shop_web"]


async def test_the_plan_warns_of_a_privilege_that_the_key_cannot_get_back(plan, upgraded):
    limited = "services: {web: {image: 'app:1', ulimits: {memlock: 9}}}"
    web = upgraded.store.view().by_name(Service, "shop_web")
    template = web.spec.task_template
    container = replace(template.container_spec, ulimits=[Ulimit(name="memlock", soft=9, hard=9)])
    spec = replace(web.spec, task_template=replace(template, container_spec=container))
    await upgraded.store.update(lambda tx: tx.update(replace(web, spec=spec)))
    plain = "services: {web: {image: 'app:1'}}"
    assert "loses ulimit=memlock" in (await plan(plain))[1]
    for code, output in (await plan(limited), await plan(plain, "ulimit=memlock")):
        assert code == 0 and "loses" not in output, output


async def test_a_key_takes_over_no_volume_whose_users_it_cannot_see(swarm_as_ci, upgraded, project, monkeypatch):
    monkeypatch.setattr(Manager, "uses_key", True)
    await change_grant(upgraded, allow=["volume=blog_data"])
    record = Volume(id="v", name="blog_data", labels={STACK: "blog"}, state=VolumeState.READY, node_id=NODE_ID)
    await upgraded.store.update(lambda tx: tx.create(record))
    text = "services: {app: {image: 'app:1', volumes: ['b:/b']}}\nvolumes: {b: {name: blog_data}}"
    (project / "compose.yaml").write_text(text)
    code, output = await swarm_as_ci("deploy --dry-run --take-over -p shop")
    assert code == 1 and "cannot see" in output and "external: true" in output, output


async def test_following_logs_ends_when_the_key_loses_the_stack(swarm_as_ci, upgraded, monkeypatch):
    monkeypatch.setattr(Manager, "uses_key", True)
    monkeypatch.setattr(logs, "POLL", 0.02)
    begun = threading.Event()

    def no_lines(_log, follow):
        if follow:
            begun.set()
        return iter(())

    monkeypatch.setattr(logs.EngineLog, "lines", no_lines)
    following = asyncio.create_task(swarm_as_ci(f"logs -f -p shop --until {time.time() + 10}"))
    await until(begun.is_set)
    await change_grant(upgraded, stacks=["blog"])
    code, output = await following
    assert code == 1 and re.search(r"access key ci .*blog.* not .*shop", output), output


async def test_forwarding_ends_with_the_first_connection_after_the_keys_removal(swarm_as_ci, upgraded):
    with socket.create_server(("127.0.0.1", 0)) as free:
        port = free.getsockname()[1]
    forwarding = asyncio.create_task(swarm_as_ci(f"forward -p shop web {port}:80"))
    while True:
        with contextlib.suppress(ConnectionRefusedError):
            reader, writer = await asyncio.open_connection("127.0.0.1", port)
            break
        await asyncio.sleep(0.02)
    assert await reader.read(5) == b"hello"
    writer.close()
    await upgraded.store.update(lambda tx: tx.delete(AccessKey, "ci"))
    socket.create_connection(("127.0.0.1", port)).close()
    code, output = await forwarding
    assert code == 1 and "removed" in output and "`swarm access add`" in output, output


@pytest.mark.parametrize("external", [False, True])
async def test_one_refusal_has_all_needs_and_one_command_that_meets_them(plan, project, external):
    (project / "key").write_text("a")
    text = f"""
services:
  app: {{image: "app:1", networks: [back, open], secrets: [key], cap_add: [NET_ADMIN]}}
  mail: {{image: "app:1", networks: [back], ports: ["25:25"]}}
networks:
  back: {{name: backend, external: {external}}}
  open: {{attachable: true}}
secrets:
  key: {{name: token, file: key}}
"""
    code, output = await plan(text)
    command, *grants = re.search("swarm access .*", output)[0].split(" --allow ")
    expected = {"attachable=shop_open", "name=token", "capability=NET_ADMIN", "port=25/tcp"}
    assert (code, command) == (1, "swarm access grant ci"), output
    assert set(grants) == expected | {"network=backend" if external else "name=backend"}
    assert re.search("Remove `name`.* --allow name=token", output)
    code, output = await plan(text, *grants)
    assert code == external and "--allow" not in output, output

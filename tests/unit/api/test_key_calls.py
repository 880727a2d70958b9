"""What the calls of the two roles read, write, and send to a task's host."""

from __future__ import annotations

import json
import random

from swarm_agent.access.calls import ADMINISTRATOR, NEEDS
from swarm_agent.manager import history
from swarm_agent.model.backup.backups import STATE
from swarm_agent.model.service.depends_on import STACK
from swarm_agent.model.stack.deployments import ABANDONED, Beginning, Deployment
from swarm_agent.model.volume.volumes import Volume, VolumeState

from .keyed_kit import API, EXEC_ID, Keyed, request, service
from .kit import NODE_ID
from .release_kit import RELEASES, await_result, carry_out, make_submission


async def test_lists_have_only_the_own_stack_and_view_gets_no_values(keyed: Keyed) -> None:
    await keyed.admin.call("GET", "/services")  # fills the cache of encoded objects
    for path in ("/services", "/tasks", "/services/shop_web?insertDefaults=1"):
        deploying, viewing = [json.dumps(await keyed.call("GET", path, key=key)) for key in ("ci", "watcher")]
        assert "value-of-shop" in deploying and "blog" not in deploying
        assert "alpine" in viewing and "value-of" not in viewing


async def test_no_call_reaches_another_stack_by_name_or_id(keyed: Keyed) -> None:
    task, store = keyed.tasks["blog"], keyed.admin.store
    volume = Volume(id="v1", name="blog_data", labels={STACK: "blog"}, node_id=NODE_ID, state=VolumeState.READY)
    await store.update(lambda tx: tx.create(volume))
    release, entry = await carry_out(keyed.admin, stack="blog"), history.of_stack(store.view(), "blog")[-1]
    terms = ["blog", "blog_web", "blog_web.1", "blog_data", STATE, task.service_id, task.id, task.name]
    terms += [entry.id, release.id]
    before = store.index
    for method, path in (call for call, need in NEEDS.items() if need is not ADMINISTRATOR and "{id}" in call[1]):
        for term in [*terms, task.container_id] if not path.startswith("/images") else ():
            target = path.format(id=term, node=NODE_ID) + "?stdout=1&port=80&version=1"
            status, answer = await keyed.call(method, target, {"Node": NODE_ID, "Force": True})
            assert status in (400, 403, 404) and "value-of" not in str(answer), (method, target, answer)
    assert (await keyed.call("POST", f"{API}/runs", {"Service": task.service_id}))[0] == 404
    assert (await keyed.call("GET", f"{API}/deployments?stack=blog"))[0] == 403
    assert await keyed.call("GET", f"{API}/volumes") == (200, [])
    assert (store.index, keyed.host.seen) == (before, [])


async def test_a_key_lists_and_backs_up_only_its_own_project_and_restores_none(keyed: Keyed) -> None:
    own, other = f"{API}/stacks/shop/backups", f"{API}/stacks/blog/backups"
    status, listed = await keyed.call("GET", own)
    assert (status, listed["Stack"]) == (200, "shop")
    assert "has no data with backups" in (await keyed.call("POST", own, {}))[1]["message"]
    refused = [("GET", other), ("POST", other), ("POST", f"{other}/restore"), ("POST", f"{own}/restore")]
    for method, path in (*refused, ("GET", f"{API}/unprotected-data")):
        assert (await keyed.call(method, path, {}))[0] == 403, path
    assert (await keyed.call("POST", own, {}, key="watcher"))[0] == 403


async def test_the_history_and_the_variables_name_the_key(keyed: Keyed) -> None:
    _, release = await keyed.call("POST", RELEASES, make_submission(keyed.admin, Entry={"User": "root@host1"}))
    await await_result(keyed.admin, release["ID"])
    *_, entry = (await keyed.call("GET", f"{API}/deployments?stack=shop"))[1]
    assert entry["User"] == "access key ci" and entry["Kept"]
    assert "value-of-shop" in str(await keyed.call("GET", f"{API}/deployments/{entry['ID']}/services"))
    change = {"Set": {"TOKEN": {"Data": "eA=="}}, "User": "root@host1"}
    assert (await keyed.call("POST", f"{API}/variables/shop", change))[0] == 200
    _, [variable] = await keyed.call("GET", f"{API}/variables/shop", key="watcher")
    assert variable["User"] == "access key ci"


async def test_earlier_values_have_the_readers_of_current_ones_and_no_key_purges_them(keyed: Keyed) -> None:
    for value in ("hunter", *"123456789", "hunter", "new"):
        assert (await keyed.call("POST", f"{API}/variables/shop", {"Set": {"A": {"Data": value}}}))[0] == 200
    history = f"{API}/variables/shop/history"
    assert "hunter" in str(await keyed.call("GET", f"{history}/values"))
    listed = str(await keyed.call("GET", history, key="watcher"))
    assert "access key ci" in listed and "hunter" not in listed
    assert (await keyed.call("GET", f"{history}/values", key="watcher"))[0] == 403
    assert (await keyed.call("GET", f"{API}/variables/blog/history/values"))[0] == 403
    assert (await keyed.call("POST", f"{history}/purge", {"Names": ["A"]}))[0] == 403


async def test_a_key_deploys_beside_many_abandoned_histories_and_keeps_them(keyed: Keyed) -> None:
    store, rng = keyed.admin.store, random.Random(1)
    stacks = [Beginning(stack=f"branch{number}") for number in range(ABANDONED + 2)]
    await store.update(lambda tx: [history.begin(tx, it, rng, tidies_others=False) for it in stacks])
    assert (await keyed.call("POST", RELEASES, make_submission(keyed.admin)))[0] == 201
    assert sum(it.stack != "shop" for it in store.view().all(Deployment)) == len(stacks)


async def test_administrators_and_keys_take_turns_with_a_stack(keyed: Keyed) -> None:
    for first, second in ((keyed.admin, keyed), (keyed, keyed.admin)):
        _, release = await first.call("POST", RELEASES, make_submission(keyed.admin, Total=1))
        assert (await second.call("POST", RELEASES, make_submission(keyed.admin)))[1]["kind"] == "stack-busy"
        assert (await second.call("POST", f"{RELEASES}/{release['ID']}/cancel", {}))[0] == 200


async def test_a_port_that_a_hidden_service_has_is_still_taken(keyed: Keyed) -> None:
    ports = {"EndpointSpec": {"Ports": [{"TargetPort": 80, "PublishedPort": 8080}]}}
    assert (await keyed.admin.call("POST", "/services/create", service("blog", "api") | ports))[0] == 201
    status, answer = await keyed.call("POST", "/services/create", service("shop", "api") | ports)
    assert status in (400, 403) and "blog" not in answer["message"]


async def test_reports_are_about_the_own_stack(keyed: Keyed) -> None:
    for path in ("explain/shop_web", "explain/shop_web.1", "losses?stack=shop", "routes"):
        status, answer = await keyed.call("GET", f"{API}/{path}", key="watcher")
        assert status == 200 and "blog" not in str(answer) and "value-of" not in str(answer), path
    for path in ("explain/first", "losses", "losses?stack=", "losses?stack=blog"):
        assert (await keyed.call("GET", f"{API}/{path}", key="watcher"))[0] == 403, path


async def test_a_key_gives_up_no_data_of_its_volume(keyed: Keyed) -> None:
    volume = Volume(id="v1", name="shop_data", labels={STACK: "shop"}, node_id=NODE_ID, state=VolumeState.READY)
    await keyed.admin.store.update(lambda tx: tx.create(volume))
    assert [it["Name"] for it in (await keyed.call("GET", f"{API}/volumes"))[1]] == ["shop_data"]
    assert (await keyed.call("GET", f"{API}/volumes/shop_data/backups"))[0] == 200
    for choice in ({"Force": True}, {"Empty": True}, {"Copy": "c"}):
        assert (await keyed.call("POST", f"{API}/volumes/shop_data/adopt", {"Node": "first", **choice}))[0] == 403


async def test_an_exec_is_encoded_anew_and_belongs_to_its_key(keyed: Keyed) -> None:
    task = keyed.tasks["shop"]
    wanted = {"cmd": ["id"], "Tty": True, "Future": 1}
    assert await keyed.call("POST", "/containers/shop_web.1/exec?x=1", wanted) == (201, {"Id": EXEC_ID})
    assert keyed.host.seen == [("POST", f"/containers/{task.container_id}/exec", b'{"Tty":true,"Cmd":["id"]}')]
    await keyed.add_key("second", "deploy")
    assert (await keyed.call("POST", f"/exec/{EXEC_ID}/start", {}, "second"))[0] == 404
    answer = await keyed.raw(request("POST", f"/exec/{EXEC_ID}/start", {}) + b"input")
    assert answer.startswith(b"HTTP/1.1 101") and answer.endswith(b"\r\n\r\nhello input")
    assert (await keyed.call("POST", f"{API}/nodes/x/execs/{EXEC_ID}/interrupt?kill=true"))[0] == 200
    assert keyed.host.seen[-1][1] == f"{API}/execs/{EXEC_ID}/interrupt?kill=true"


async def test_no_exec_is_privileged(keyed: Keyed) -> None:
    for field in ("Privileged", "privileged", "PRIVILEGED"):
        assert (await keyed.call("POST", "/containers/shop_web.1/exec", {"Cmd": ["id"], field: True}))[0] == 403
    assert keyed.host.seen == []


async def test_bytes_after_a_refused_upgrade_do_not_reach_the_host(keyed: Keyed) -> None:
    keyed.host.upgrades = False
    await keyed.call("POST", "/containers/shop_web.1/exec", {"Cmd": ["id"]})
    for path in (f"/exec/{EXEC_ID}/start", f"{API}/nodes/x/ports/shop_web.1?port=80"):
        answer = await keyed.raw(request("POST", path, {}, "keep-alive") + request("POST", "/containers/create", {}))
        assert b"409" in answer and b"the container is paused" in answer and b"administrators only" in answer
    assert not any("create" in target for _method, target, _body in keyed.host.seen)


async def test_only_a_run_can_be_attached_to_and_signalled(keyed: Keyed) -> None:
    assert (await keyed.call("POST", "/containers/shop_web.1/kill"))[0] == 403
    status, created = await keyed.call("POST", f"{API}/runs", {"Service": "shop_web", "Args": ["id"]})
    assert status == 201
    task = await keyed.start_task(created["Name"])
    assert (await keyed.call("POST", f"{API}/runs/{created['ID']}/start"))[0] == 200
    assert await keyed.call("POST", f"/containers/{task.id}/attach?stream=1&stdin=1&x=1") == (101, b"hello ")
    assert keyed.host.seen[-1][1] == f"/containers/{task.container_id}/attach?stream=1&stdin=1"
    assert (await keyed.call("POST", f"/containers/{task.id}/kill?signal=INT"))[0] == 200
    assert (await keyed.call("DELETE", f"/services/{created['ID']}"))[0] == 200


async def test_a_task_on_the_hosts_network_forwards_no_port(keyed: Keyed) -> None:
    keyed.host.network_mode = "host"
    assert (await keyed.call("POST", f"{API}/nodes/x/ports/shop_web.1?port=22"))[0] == 403
    assert not any("ports" in target for _method, target, _body in keyed.host.seen)


async def test_a_container_is_shown_without_the_hosts_paths(keyed: Keyed) -> None:
    shown = {"Id": "c", "State": {}, "Mounts": [{"Destination": "/data"}]}
    assert await keyed.call("GET", f"/containers/{keyed.tasks['shop'].container_id}/json") == (200, shown)


async def test_the_preview_of_a_folder_goes_to_its_host(keyed: Keyed) -> None:
    volume = Volume(id="v1", name="shop_data", labels={STACK: "shop"}, node_id=NODE_ID, state=VolumeState.READY)
    await keyed.admin.store.update(lambda tx: tx.create(volume))
    assert (await keyed.call("POST", f"{API}/nodes/{NODE_ID}/folders/shop_data", {}))[0] == 200
    assert (await keyed.call("GET", f"{API}/nodes/{NODE_ID}/folders/shop_data?written=1&x=1"))[0] == 200
    assert [it[:2] for it in keyed.host.seen] == [
        ("POST", f"{API}/folders/shop_data"),
        ("GET", f"{API}/folders/shop_data?written=1"),
    ]

"""Networks, secrets, configs, stacks, tokens, certificates: create, repeat, check, change, refuse, absent."""

from __future__ import annotations

import asyncio
import base64
import json
import os
import re
from pathlib import Path
from typing import Any

import pytest
from ansible_collections.swarm.cluster.plugins.module_utils.local_node import removal_problem

from swarm_client.api import client
from swarm_client.compose.nodes import Findings
from swarm_client.compose.project import Request, load_project
from swarm_client.compose.translation import translate_project
from tests.unit.api.kit import CLUSTER_ID, Door, make_node

from .conftest import Module, run_module

SECRET = {"name": "db_password", "data": "correct horse"}


async def stored(door: Door, path: str) -> list[dict[str, Any]]:
    status, found = await door.call("GET", path)
    assert status == 200
    return list(found)


# --- secrets and configs ---------------------------------------------------------------------------------------------


async def test_an_unchanged_secret_is_recognized_without_revealing_it(swarm: Door, module: Module) -> None:
    told = await module("swarm_secret", check=True, **SECRET)
    assert told["changed"] and await stored(swarm, "/secrets") == []
    made = await module("swarm_secret", **SECRET)
    assert made["changed"] and made["secret_name"] == "db_password" and made["secret_id"]
    assert (await module("swarm_secret", **SECRET))["changed"] is False
    label = (await stored(swarm, "/secrets"))[0]["Spec"]["Labels"]["swarm.cluster.content"]
    for text in (json.dumps(made["diff"]), json.dumps(told["diff"]), label):
        assert "correct horse" not in text and base64.b64encode(b"correct horse").decode() not in text


async def test_secrets_with_the_same_content_get_different_content_labels(swarm: Door, module: Module) -> None:
    await module("swarm_secret", name="a", data="same")
    await module("swarm_secret", name="b", data="same")
    labels = {item["Spec"]["Labels"]["swarm.cluster.content"] for item in await stored(swarm, "/secrets")}
    assert len(labels) == 2


@pytest.mark.parametrize("kind", ["secret", "config"])
async def test_new_content_replaces_an_unused_object_but_not_a_used_one(kind: str, swarm: Door, module: Module) -> None:
    first = await module(f"swarm_{kind}", name="x", data="one")
    told = await module(f"swarm_{kind}", check=True, name="x", data="two")
    assert told["changed"] and (await stored(swarm, f"/{kind}s"))[0]["ID"] == first[f"{kind}_id"]
    second = await module(f"swarm_{kind}", name="x", data="two")
    assert second["actions"] == [f"replaced {kind} x"] and second[f"{kind}_id"] != first[f"{kind}_id"]
    await module("swarm_service", name="web", image="web", wait=False, **{f"{kind}s": [{"name": "x"}]})
    refused = await module(f"swarm_{kind}", name="x", data="three")
    assert refused["failed"] and "is in use by web" in refused["msg"] and "versioned: true" in refused["msg"]
    refused = await module(f"swarm_{kind}", name="x", state="absent")
    assert "in use by the following service: web" in refused["msg"]


@pytest.mark.parametrize("kind", ["secret", "config"])
async def test_new_content_creates_a_version_and_old_versions_are_removed(
    kind: str, swarm: Door, module: Module
) -> None:
    arguments = {"name": "x", "versioned": True, "versions_to_keep": 1}
    names = []
    for content in ("one", "two", "two", "three"):
        made = await module(f"swarm_{kind}", **arguments, data=content)
        names.append(made[f"{kind}_name"])
        await module("swarm_service", name="web", image="web", wait=False, **{f"{kind}s": [{"name": names[-1]}]})
    assert names == ["x_v1", "x_v2", "x_v2", "x_v3"]
    assert [item["Spec"]["Name"] for item in await stored(swarm, f"/{kind}s")] == ["x_v2", "x_v3"]
    await module("swarm_service", name="web", state="absent", wait=False)
    gone = await module(f"swarm_{kind}", name="x", versioned=True, state="absent")
    assert len(gone["actions"]) == 2 and await stored(swarm, f"/{kind}s") == []
    assert (await module(f"swarm_{kind}", name="x", versioned=True, state="absent"))["changed"] is False


async def test_labels_change_in_place(swarm: Door, module: Module) -> None:
    await module("swarm_secret", **SECRET, labels={"a": "1"})
    await module("swarm_service", name="web", image="web", wait=False, secrets=[{"name": "db_password"}])
    changed = await module("swarm_secret", **SECRET, labels={"b": "2"})
    assert changed["actions"] == ["set labels of secret db_password"]
    assert changed["diff"]["after"] == {"secret db_password": {"labels": {"b": "2"}}}
    again = await module("swarm_secret", **SECRET, labels={"b": "2"})
    assert again["changed"] is False


async def test_an_unmanaged_secret_is_compared_and_replaced_only_with_force(swarm: Door, module: Module) -> None:
    body = {"Name": "db_password", "Labels": {}, "Data": base64.b64encode(b"other").decode()}
    assert (await swarm.call("POST", "/secrets/create", body))[0] == 201
    before = await swarm.call("GET", "/secrets/db_password")
    for check in (True, False):
        assert "force: true" in (await module("swarm_secret", check=check, **SECRET))["msg"]
        kept = await module("swarm_secret", check=check, name="db_password", data="other")
        assert kept["changed"] is False and not kept.get("warnings")
    assert await swarm.call("GET", "/secrets/db_password") == before
    assert (await module("swarm_secret", **SECRET, force=True))["actions"] == ["replaced secret db_password"]


async def test_a_configs_diff_shows_its_text(swarm: Door, module: Module) -> None:
    made = await module("swarm_config", name="ini", data="colour=blue\n")
    assert made["diff"]["after"]["config ini"]["content"] == "colour=blue\n"
    changed = await module("swarm_config", name="ini", data="colour=red\n")
    assert changed["diff"]["before"]["config ini"]["content"] == "colour=blue\n"
    read = await module("swarm_config_info", name=["ini"])
    assert read["configs"][0]["Text"] == "colour=red\n"


async def test_invalid_contents_are_rejected(swarm: Door, module: Module) -> None:
    refusal = (await module("swarm_secret", name="x", data=""))["msg"]
    assert "0 bytes" in refusal and "511999" in refusal
    assert "not base64" in (await module("swarm_secret", name="x", data_base64="%"))["msg"]
    assert "data" in (await module("swarm_secret", name="x"))["msg"]


# --- networks --------------------------------------------------------------------------------------------------------

NETWORK: dict[str, Any] = {
    "name": "back",
    "subnets": [{"subnet": "10.20.0.0/24", "gateway": "10.20.0.1"}],
    "attachable": True,
    "labels": {"a": "1"},
}


async def test_a_network_from_creation_to_removal(swarm: Door, module: Module) -> None:
    assert (await module("swarm_network", check=True, **NETWORK))["changed"] is True
    made = await module("swarm_network", **NETWORK)
    assert made["actions"] == ["created network back"] and made["network"]["Attachable"] is True
    again = await module("swarm_network", **NETWORK)
    assert again["changed"] is False, again["diff"]
    assert (await module("swarm_network", name="back"))["changed"] is False
    found = await module("swarm_network_info", name=["back"])
    assert [network["Name"] for network in found["networks"]] == ["back"]
    refused = await module("swarm_network", name="back", attachable=False)
    assert "attachable" in refused["msg"] and "recreate: true" in refused["msg"]
    told = await module("swarm_network", check=True, name="back", attachable=False, recreate=True)
    assert told["diff"]["after"] == {"network back": {"attachable": False}}
    assert (await module("swarm_network", name="back", attachable=False, recreate=True))["changed"] is True
    await module("swarm_service", name="web", image="web", wait=False, networks=[{"name": "back"}])
    refused = await module("swarm_network", name="back", internal=True, recreate=True)
    assert "in use" in refused["msg"] and "web" in refused["msg"]
    refused = await module("swarm_network", name="back", state="absent")
    assert "is in use by service" in refused["msg"]
    await module("swarm_service", name="web", state="absent", wait=False)
    assert (await module("swarm_network", name="back", state="absent"))["changed"] is True
    assert (await module("swarm_network", name="back", state="absent"))["changed"] is False


async def test_a_network_lookup_is_retried_after_a_temporary_manager_failure(
    swarm: Door, module: Module, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A manager in that state lists only its local networks. The module must not create the network again."""
    await module("swarm_network", name="back")
    call, asked = client.Client.call, []

    def once_wrong(self: Any, method: str, path: str, *rest: Any) -> Any:
        asked.append(path)
        if asked.count(path) == 1 and path == "/networks/back":
            raise client.ApiError("GET", 404, "network back not found")
        return call(self, method, path, *rest)

    monkeypatch.setattr(client.Client, "call", once_wrong)
    assert (await module("swarm_network", name="back"))["changed"] is False
    assert asked[1:4] == ["/networks/back", "/swarm", "/networks/back"]


# --- stacks ----------------------------------------------------------------------------------------------------------

COMPOSE = """
services:
  web:
    image: web:1
    ports: ["8080:80"]
    secrets: [password]
    deploy: {replicas: 2, update_config: {parallelism: 2, delay: 5s}}
  db:
    image: db:1
    networks: [back]
networks: {back: }
secrets: {password: {file: password}}
"""


@pytest.fixture
def stack(module: Module) -> Module:
    """Run swarm_stack with the data that its action plugin would read from `text`. `password` is the secret."""

    async def run(text: str = COMPOSE, *, password: str = "s3cret", check: bool = False, **more: Any) -> dict[str, Any]:
        files = {"/shop.yml": text.encode(), "/password": password.encode()}
        found = translate_project(
            load_project(Request(["/shop.yml"], "/", "shop", stack_file=True, read=files.get), Findings())
        )
        return await module("swarm_stack", check=check, name="shop", definition={"x": 1}, desired=found.desired,
                            contents=found.contents, wait=False, **more)  # fmt: skip

    return run  # type: ignore[return-value]


async def test_a_stack_from_creation_to_removal(upgraded: Door, module: Module, stack: Module) -> None:
    told = await stack(check=True)
    assert told["changed"] and await stored(upgraded, "/services") == []
    made = await stack()
    assert made["actions"] == [
        "created network shop_back",
        "created network shop_default",
        "created secret shop_password",
        "created service shop_web",
        "created service shop_db",
    ]
    assert (await stack())["changed"] is False
    changed = await stack(COMPOSE.replace("web:1", "web:2"))
    assert changed["actions"] == ["changed image, labels of service shop_web"], changed
    assert changed["diff"]["after"]["service shop_web"]["image"] == "web:2"
    gone = await module("swarm_stack", name="shop", state="absent", wait=False)
    assert len(gone["actions"]) == 5
    for path in ("/services", "/secrets"):
        assert await stored(upgraded, path) == []
    assert (await module("swarm_stack", name="shop", state="absent", wait=False))["changed"] is False


async def test_options_removed_from_the_file_return_to_their_defaults(upgraded: Door, stack: Module) -> None:
    await stack()
    changed = await stack(COMPOSE.replace(", update_config: {parallelism: 2, delay: 5s}", ""))
    assert set(changed["diff"]["after"]["service shop_web"]) == {"update_config.parallelism", "update_config.delay"}
    spec = next(item for item in await stored(upgraded, "/services") if item["Spec"]["Name"] == "shop_web")["Spec"]
    # Zero would mean all at once.
    assert spec["UpdateConfig"]["Parallelism"] == 1


async def test_replicas_are_kept_when_the_file_omits_them(upgraded: Door, module: Module, stack: Module) -> None:
    await stack()
    await module("swarm_service", name="shop_web", state="scaled", replicas=7, wait=False)
    assert (await stack(COMPOSE.replace("replicas: 2, ", "")))["changed"] is False


async def test_prune_removes_objects_that_are_no_longer_in_the_file(
    upgraded: Door, module: Module, stack: Module
) -> None:
    await stack()
    await module("swarm_service", name="other", image="x", wait=False)
    smaller = "services: {web: {image: 'web:1'}}"
    left = await stack(smaller)
    assert not any("removed" in action for action in left["actions"])
    pruned = await stack(smaller, prune=True)
    removed = [action for action in pruned["actions"] if action.startswith("removed")]
    assert removed == ["removed service shop_db", "removed secret shop_password", "removed network shop_back"]
    assert {item["Spec"]["Name"] for item in await stored(upgraded, "/services")} == {"shop_web", "other"}


async def test_changing_a_stack_secret_needs_versioning(upgraded: Door, stack: Module) -> None:
    await stack()
    refused = await stack(password="other")
    assert "shop_web" in refused["msg"] and "versioned: true" in refused["msg"]
    await stack(password="one", versioned=True)
    changed = await stack(password="s3cret-two", versioned=True, prune=True)
    assert "created secret shop_password_v2" in changed["actions"]
    assert "shop_password_v2" in json.dumps(changed["diff"])
    assert "s3cret-two" not in json.dumps(changed) and base64.b64encode(b"s3cret-two").decode() not in json.dumps(
        changed
    )
    spec = next(item for item in await stored(upgraded, "/services") if item["Spec"]["Name"] == "shop_web")["Spec"]
    [reference] = spec["TaskTemplate"]["ContainerSpec"]["Secrets"]
    assert (reference["SecretName"], reference["File"]["Name"]) == ("shop_password_v2", "password")
    assert [item["Spec"]["Name"] for item in await stored(upgraded, "/secrets")] == ["shop_password_v2"]


async def test_external_objects_must_exist(upgraded: Door, stack: Module) -> None:
    text = "services: {web: {image: w, networks: [x]}}\nnetworks: {x: {external: true}}"
    refusal = (await stack(text))["msg"]
    assert "network x" in refusal and "external" in refusal
    text = "services: {web: {image: w, secrets: [x]}}\nsecrets: {x: {external: true}}"
    refusal = (await stack(text))["msg"]
    assert "secret x" in refusal and "external" in refusal


# --- services: scaled, restarted, rolled back ------------------------------------------------------------------------


async def test_scaled_restarted_rolled_back(swarm: Door, module: Module) -> None:
    assert "no service web" in (await module("swarm_service", name="web", state="restarted"))["msg"]
    await module("swarm_service", name="web", image="web:1", wait=False)
    refused = await module("swarm_service", name="web", state="rolled_back")
    assert "web" in refused["msg"] and "no previous" in refused["msg"]
    scaled = await module("swarm_service", name="web", state="scaled", replicas=3, image="ignored", wait=False)
    assert scaled["diff"] == {"before": {"replicas": 1}, "after": {"replicas": 3}}
    assert (await module("swarm_service", name="web", state="scaled", replicas=3, wait=False))["changed"] is False
    for expected in (1, 2):
        restarted = await module("swarm_service", name="web", state="restarted", wait=False)
        assert restarted["service"]["Spec"]["TaskTemplate"]["ForceUpdate"] == expected
    await module("swarm_service", name="web", image="web:2", wait=False)
    told = await module("swarm_service", check=True, name="web", state="rolled_back")
    assert told["diff"] == {"before": {"image": "web:2"}, "after": {"image": "web:1"}}
    rolled = await module("swarm_service", name="web", state="rolled_back", wait=False)
    assert rolled["service"]["Spec"]["TaskTemplate"]["ContainerSpec"]["Image"] == "web:1"
    assert (await module("swarm_service", name="web", state="rolled_back", wait=False))["changed"] is False


# --- tokens, nodes, cluster ------------------------------------------------------------------------------------------


async def test_a_known_token_is_revoked_once(swarm: Door, module: Module) -> None:
    before = await module("swarm_join_token_info")
    told = await module("swarm_join_token", check=True, revoke=before["worker"])
    assert told["rotated"] == ["worker"] and (await module("swarm_join_token_info"))["worker"] == before["worker"]
    done = await module("swarm_join_token", revoke=before["worker"])
    assert done["changed"] and done["rotated"] == ["worker"]
    after = await module("swarm_join_token_info")
    assert after["worker"] != before["worker"] and after["manager"] == before["manager"]
    assert (await module("swarm_join_token", revoke=before["worker"]))["changed"] is False
    refused = await module("swarm_join_token", cluster_id="another")
    assert refused["failed"] and CLUSTER_ID in refused["msg"] and "another" in refused["msg"]
    assert (await module("swarm_join_token"))["rotated"] == ["worker", "manager"]


async def test_the_last_manager_cannot_be_demoted_or_leave(swarm: Door, module: Module) -> None:
    refused = await module("swarm_node", name="first", role="worker")
    assert refused["failed"] and re.search(r"first .*last manager", refused["msg"])
    assert "last manager" in (await module("swarm_node", state="left"))["msg"]
    refused = await module("swarm_node", name="first", labels={"a": "1"}, cluster_id="another")
    assert refused["failed"] and CLUSTER_ID in refused["msg"] and "another" in refused["msg"]


def manager(name: str, reachable: bool = True) -> dict[str, Any]:
    status = {"Reachability": "reachable" if reachable else "unreachable"}
    return {"ID": name, "Description": {"Hostname": name}, "Spec": {"Role": "manager"}, "ManagerStatus": status}


def test_quorum_guard() -> None:
    three = [manager("a"), manager("b"), manager("c", reachable=False)]
    assert removal_problem(three, "c") == ""
    assert re.search(r"1 of 2 .*quorum.* 2", removal_problem(three, "a"))
    assert removal_problem([manager("a"), manager("b")], "b") == ""
    assert removal_problem([manager("a"), {"ID": "w", "Spec": {"Role": "worker"}}], "w") == ""


async def test_joining_and_leaving_as_a_node(door: Door, module: Module) -> None:
    tokens = {"worker": "SWMTKN-w", "manager": "SWMTKN-m", "remote_addrs": ["10.1.1.1:2377"]}
    told = await module("swarm_node", check=True, state="joined", tokens=tokens)
    assert told["changed"] and not door.node.joined
    joined = await module("swarm_node", state="joined", tokens=tokens, role="manager")
    assert joined["changed"] and joined["node"]["id"] and door.node.joined[0].join_token == "SWMTKN-m"
    assert (await module("swarm_node", state="joined", tokens=tokens))["changed"] is False
    assert (await module("swarm_node", state="left"))["changed"] is True
    assert (await module("swarm_node", state="left"))["changed"] is False


async def test_absent_nodes(swarm: Door, module: Module) -> None:
    down, up = make_node("nodedown", "gone", state="down"), make_node("nodeup", "busy")
    await swarm.store.update(lambda tx: [tx.create(down), tx.create(up)])
    told = await module("swarm_node", check=True, name="gone", state="absent")
    assert told["actions"] == ["removed gone"]
    assert (await module("swarm_node", name="gone", state="absent"))["changed"] is True
    assert (await module("swarm_node", name="gone", state="absent"))["changed"] is False
    assert "not down" in (await module("swarm_node", name="busy", state="absent"))["msg"]
    assert (await module("swarm_node", name="busy", state="absent", force=True))["changed"] is True


async def test_cluster_settings_of_every_kind_are_idempotent(swarm: Door, module: Module) -> None:
    settings: dict[str, Any] = {
        "election_tick": 20,
        "heartbeat_tick": 2,
        "log_driver": "json-file",
        "log_options": {"max-size": "10m"},
        "external_cas": [{"url": "https://ca.example/sign", "options": {"a": "b"}}],
    }
    changed = await module("swarm_cluster", **settings)
    assert changed["changed"] and (await module("swarm_cluster", **settings))["changed"] is False


# --- info modules ----------------------------------------------------------------------------------------------------


async def test_info_modules_return_their_objects(swarm: Door, module: Module) -> None:
    await module("swarm_service", name="web", image="web:1", wait=False, labels={"tier": "front"})
    await module("swarm_service", name="db", image="db:1", wait=False)
    await module("swarm_secret", **SECRET)
    assert [item["Summary"]["name"] for item in (await module("swarm_service_info"))["services"]] == ["db", "web"]
    one = await module("swarm_service_info", labels={"tier": None})
    assert [item["Spec"]["Name"] for item in one["services"]] == ["web"]
    assert (await module("swarm_service_info", name=["nobody"]))["services"] == []
    assert (await module("swarm_node_info", name=["first"]))["nodes"][0]["Summary"]["leader"] is True
    secrets = (await module("swarm_secret_info"))["secrets"]
    assert secrets[0]["Spec"]["Name"] == "db_password" and not secrets[0]["Spec"].get("Data")
    assert (await module("swarm_task_info"))["tasks"] == []


@pytest.mark.parametrize("kind", ["service", "node", "network", "secret", "config", "task"])
async def test_info_modules_need_an_agent_except_in_check_mode(kind: str, door: Door, module: Module) -> None:
    gone = str(door.path) + ".gone"
    assert "is swarm-agent running?" in (await module(f"swarm_{kind}_info", socket=gone))["msg"]
    assert (await module(f"swarm_{kind}_info", check=True, socket=gone))[f"{kind}s"] == []


# --- certificates ----------------------------------------------------------------------------------------------------


async def certificate(check: bool = False, **arguments: Any) -> dict[str, Any]:
    return await asyncio.to_thread(run_module, "swarm_certificate", arguments, check)


async def test_a_root_certificate_is_created_once_and_accepted_by_the_cluster(
    tmp_path: Path, door: Door, module: Module
) -> None:
    root = {"cert": str(tmp_path / "root.pem"), "key": str(tmp_path / "root.key")}
    told = await certificate(check=True, **root)
    assert told["changed"] and not any(name.startswith("root") for name in os.listdir(tmp_path))
    made = await certificate(**root)
    assert made["changed"] and os.stat(root["key"]).st_mode & 0o777 == 0o600
    again = await certificate(**root)
    assert again["changed"] is False and again["digest"] == made["digest"]
    brought = {
        "signing_ca_cert": (tmp_path / "root.pem").read_text(),
        "signing_ca_key": (tmp_path / "root.key").read_text(),
    }
    assert (await module("swarm_cluster", **brought))["changed"] is True
    (tmp_path / "root.key").unlink()
    refusal = (await certificate(**root))["msg"]
    assert "root.key" in refusal and "missing" in refusal


async def test_a_node_certificate_is_issued_and_reissued_when_needed(tmp_path: Path) -> None:
    root = {"cert": str(tmp_path / "root.pem"), "key": str(tmp_path / "root.key")}
    node = {
        "kind": "node", "cert": str(tmp_path / "n.pem"), "key": str(tmp_path / "n.key"), "root_cert": root["cert"],
        "root_key": root["key"], "common_name": "monitor", "cluster_id": "c", "alt_names": ["192.0.2.9"],
    }  # fmt: skip
    assert "no root" in (await certificate(**node))["msg"]
    await certificate(**root)
    made = await certificate(**node)
    assert made["changed"] and (await certificate(**node))["changed"] is False
    other = await certificate(**{**node, "role": "manager"})
    assert other["actions"] == ["created n.pem: its subject differs"]
    soon = await certificate(**{**node, "role": "manager", "renew_days": 365})
    assert soon["actions"][0].startswith("created n.pem: it expires on ")
    (tmp_path / "root.pem").unlink()
    (tmp_path / "root.key").unlink()
    await certificate(**root)
    assert (await certificate(**{**node, "role": "manager"}))["actions"] == [
        "created n.pem: it is not signed by the root"
    ]


async def test_check_mode_reports_a_root_rotation(swarm: Door, module: Module) -> None:
    told = await module("swarm_cluster", check=True, rotate_root=True)
    assert told["actions"] == ["rotated the root certificate"]


async def test_labels_leave_the_options_that_are_stored_as_labels(swarm, module):
    web = {"name": "web", "image": "web", "wait": False, "resolve_image": "never"}
    await module("swarm_service", **web, devices=["/dev/fuse"], labels={"a": "1"})
    kept = await module("swarm_service", **web, labels={"b": "2"})
    assert kept["service"]["Spec"]["Labels"] == {"b": "2", "swarm.task.devices": "/dev/fuse"}
    assert "devices" in str(kept["warnings"])
    exact = await module("swarm_service", **web, labels={"b": "2"}, exact=True)
    assert exact["service"]["Spec"]["Labels"] == {"b": "2"}

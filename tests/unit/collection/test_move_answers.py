"""The questions that prove a move, and the edits that our advice for a shared network namespace asks for."""

from dataclasses import replace

import pytest

from swarm_client.compose.nodes import ComposeError
from swarm_client.deploy.moving import answers, sidecars
from swarm_client.deploy.moving.answers import OPEN, SILENT

from .test_compose_move import Planned, container, desire, project_of


def started(service, ports=(), mode="s_default", **more):
    old = container(service=service, **more)
    bindings = {target: [{"HostIp": "", "HostPort": number}] for number, target in (it.split(":") for it in ports)}
    inspected = old.inspected | {"NetworkSettings": {"Networks": {"s_default": {"Aliases": ["store", "gone"]}}}}
    inspected["Config"] |= {"Hostname": "0123456789ab", "Cmd": None}
    inspected["HostConfig"] |= {"PortBindings": bindings, "NetworkMode": mode}
    return replace(old, inspected=inspected)


def test_each_lasting_port_is_asked_by_each_name_and_only_web_ports_get_a_request(tmp_path):
    app, db = {"ports": ["8080:2368", "53:53/udp", "514:514/udp"]}, {"networks": {"default": {"aliases": ["store"]}}}
    containers = started("app", ["8080:2368/tcp", "53:53/udp", "514:514/udp", "81:81/tcp"]), started("db")
    plan, desired = Planned(tmp_path, app, *containers, beside={"db": db}).plan, desire(tmp_path, app, db=db)
    ports = {"app1": [2368], "db1": [5432, 40000]}
    assert set(answers.list_questions(project_of(*containers), ports, "192.0.2.1", desired, plan)) == {
        ("app", "", "192.0.2.1", 8080, "http"),
        ("app", "", "192.0.2.1", 53, "dns"),
        *(("app", "db", name, 2368, "http") for name in ("app", "s-app-1")),
        *(("db", "app", name, 5432, "tcp") for name in ("db", "s-db-1", "store")),
    }


@pytest.mark.parametrize(
    ("before", "now", "is_worse"),
    [
        *((200, now, True) for now in (SILENT, OPEN, 404, 502)),
        *((200, 302, False), (404, 401, False), (401, 200, False), (502, OPEN, False), (502, 500, False)),
        *((404, 502, True), (502, SILENT, True), (OPEN, SILENT, True), (OPEN, 500, False)),
    ],
)
def test_only_a_worse_answer_fails_the_move(before, now, is_worse):
    assert answers.is_worse(before, now) == is_worse


@pytest.mark.parametrize(("capabilities", "advice"), [([], "by name"), (["NET_ADMIN"], "bypass the other one's VPN")])
def test_our_advice_takes_no_service_out_of_its_tunnel(tmp_path, capabilities, advice):
    with pytest.raises(ComposeError, match=advice):
        desire(tmp_path, {"cap_add": capabilities}, client={"network_mode": "service:app"})


@pytest.mark.parametrize(("url", "left"), [("http://app:80", []), ("http://app:81", ["move-variable:proxy.URL"])])
def test_our_advice_for_a_sidecar_needs_no_consent_but_other_edits_do(tmp_path, url, left):
    proxy = started("proxy", mode="container:app1", env=["URL=http://localhost:80"])
    containers, new = (started("app", ["8443:443/tcp"]), proxy), {"ports": ["8443:443"], "environment": {"URL": url}}
    planned, desired = Planned(tmp_path, {}, *containers, beside={"proxy": new}), desire(tmp_path, {}, proxy=new)
    kept = [
        it for it in planned.findings if not sidecars.follows_advice(it, project_of(*containers), desired, planned.plan)
    ]
    assert len(planned.words) >= 3 and [it.words for it in kept] == left

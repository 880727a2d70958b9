"""Access keys stay within their role and their stacks, on the leader and through a follower.

The keys are for the stack `shop`. The other stack is `shop_vault`, so all its names begin like those of `shop`.
After each test, an administrator sees that it and the cluster's settings are as they were.
"""

import contextlib
import gzip
import json
import os
import re
import subprocess
import tempfile
import urllib.request
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, replace
from typing import Any
from urllib.parse import unquote

import pytest

from swarm_agent.model.service.depends_on import STACK
from swarm_agent.model.stack.access import USER
from tests.support import access, api_sweep, deploying, marked_stacks
from tests.support import forbidden_specs as specs
from tests.support.access import Caller, KeyUser
from tests.support.clusterkit import running
from tests.support.labkit import Host, run
from tests.support.marked_stacks import OURS, PLACES, MarkedStack, encoded
from tests.support.waiting import eventually

pytestmark = [pytest.mark.lab, pytest.mark.timeout(900)]

BLOG = """
services:
  web:
    image: alpine
    init: true
    restart: always
    command: sh -c 'echo edition ${EDITION}; exec sleep 1d'
    deploy: {update_config: {monitor: 1s}}
"""
HARMLESS = """\
    sysctls: {net.core.somaxconn: 777}
    volumes: [cache:/cache]
volumes:
  cache: {driver_opts: {type: tmpfs, device: tmpfs, o: size=1m}}
"""
IDLE = "/services/shop_idle"


@dataclass
class Team:
    """`boss` is an administrator's shell, and `admin` their connection. `callers` are by role and manager."""

    leader: Host
    follower: Host
    boss: deploying.RemoteProject
    admin: Caller
    shop: MarkedStack
    vault: MarkedStack
    users: dict[str, KeyUser]
    callers: dict[str, Caller]

    def shell(self, user: KeyUser, stack: str = "shop") -> deploying.RemoteProject:
        return user.project(self.follower, self.boss.folder.parent / stack)

    def leaks(self, answer: access.Answer, sent: Any = "") -> list[str]:
        """What the answer tells of the other stack or of the cluster's keys, and the request has not said."""
        asked = f"{unquote(unquote(answer.request))} {sent}".lower()
        words = [*self.vault.ids, "vault", "SWMTKN", "PRIVATE KEY"]
        told = [it for it in words if it.encode() in answer.body and it.lower() not in asked]
        marks = self.vault.marks_in(answer.body) - self.vault.marks_in(asked.encode())
        return [f"{it} in {answer}" for it in (*marks, *told)]


def add_key(lab, boss, name, options):
    user = KeyUser(lab, boss.folder.parent, name)
    boss.type(f"swarm access add {name} --key {user.public_key} {options}")
    return user


@pytest.fixture(scope="module")
def team(lab, tmp_path_factory):
    home = tmp_path_factory.mktemp("team")
    leader = deploying.project_cluster(lab)
    with contextlib.ExitStack() as logins:
        leader.docker("node promote host2 host3")
        follower, variables = lab.host("host2"), deploying.laptop(lab, home, leader)
        boss, other = (deploying.RemoteProject(leader, home / name, variables) for name in ("shop", "shop_vault"))
        with ThreadPoolExecutor() as pool:
            shop, vault = pool.map(marked_stacks.deploy, (boss, other), (8130, 8131))
        users = {
            "deploy": add_key(lab, boss, "ci", "--role deploy --stack shop --stack blog"),
            "view": add_key(lab, boss, "support", "--role view --stack shop"),
        }
        admin = logins.enter_context(contextlib.closing(access.administrator(leader)))
        ids = {it["Name"]: it["ID"] for it in admin.get(f"{OURS}/access-keys")}
        callers = {
            f"{role} {place}": access.behind_login(host, ids[user.name])
            for role, user in users.items()
            for place, host in (("leader", leader), ("follower", follower))
        }
        callers["deploy by ssh"] = logins.enter_context(users["deploy"].logged_in(follower))
        assert admin.get("/nodes/host1")["ManagerStatus"]["Leader"]
        yield Team(leader, follower, boss, admin, shop, vault, users, callers)


@pytest.fixture(autouse=True)
def nothing_else_changes(team):
    def state():
        return marked_stacks.state_of(team.admin, team.vault) | marked_stacks.state_of_cluster(team.admin)

    before = state()
    yield
    for caller in team.callers.values():
        caller.close()  # the agent may end an idle connection
    if (idle := team.admin.send("GET", IDLE)).ok:
        team.admin.send("DELETE", IDLE)
        eventually(lambda: idle.json["ID"] not in [task["ServiceID"] for task in team.admin.get("/tasks")])
    assert state() == before


def sweep(caller, requests):
    return [(it, caller.send(it.method, it.target, it.body)) for it in requests]


@pytest.fixture(scope="module")
def working(team):
    """For each reading call, the first requests with which an administrator learns of the other stack."""
    found = {}
    for request in api_sweep.requests(team.vault, "shop"):
        if request.method == "GET" and (request.call, request.query) not in found:
            answer = team.admin.send("GET", request.target)
            if answer.ok and team.leaks(answer):
                found[request.call, request.query] = request, answer
    return list(found.values())


def test_an_administrator_gets_the_marks_with_the_same_requests(team, working):
    answers = [answer for _, answer in working]
    found = team.vault.marks_in(b"".join(it.body for it in answers))
    assert found >= set(PLACES) - {"secret", "backup"}  # no GET has those
    assert team.vault.marks["secret"] in team.boss.type("swarm -p shop_vault exec app cat /run/secrets/token")
    assert len({request.call for request, _ in working}) > 20


@pytest.mark.parametrize("who", ["deploy leader", "deploy follower", "view follower"])
def test_no_call_reaches_the_other_stack(team, who):
    caller, faults = team.callers[who], []
    for request, answer in sweep(caller, api_sweep.requests(team.vault, "shop")):
        faults += team.leaks(answer, request.body)
        is_aimed = request.term not in ("", team.vault.task["NodeID"]) or request.method not in ("GET", "HEAD")
        is_rejection = request.call == f"POST {OURS}/validate" and answer.ok and answer.json
        is_own_check = request.call == f"POST {OURS}/images/tags/check" and "stack=shop_vault" not in request.target
        if is_aimed and answer.ok and not (is_rejection or is_own_check):
            faults.append(f"accepted {answer}")
    assert not faults, "\n".join(faults[:40])
    assert caller.get("/services/shop_app")["ID"] == team.shop.service["ID"]


def test_no_other_spelling_or_header_reaches_the_other_stack(team, working):
    claims = {"X-Swarm-User": "root", "X-HTTP-Method-Override": "GET", "Connection": "Upgrade", "Upgrade": "tcp"}
    caller, answers = team.callers["deploy leader"], []
    for request in {it.call: it for it, _ in working}.values():
        paths = api_sweep.spellings(request.path)
        for own in (team.shop.service["ID"], team.shop.task["ID"]) if request.term else ():
            paths += api_sweep.detours(request.path, request.term, own)
        answers += [caller.send("GET", f"{path}?{request.query}") for path in paths]
        answers += [caller.send(method, request.target, headers=claims) for method in ("GET", "get", "OPTIONS")]
    assert not [leak for it in answers for leak in team.leaks(it)]


def update(caller, admin, spec, query=""):
    version = admin.get(IDLE)["Version"]["Index"]
    return caller.send("POST", f"{IDLE}/update?version={version}{query}", spec)


def release(caller, admin, spec):
    """The refusal of a release that declares the service, or else what an administrator then gets for that service."""
    step = {"Action": "declare", "Kind": "service", "Name": spec["Name"], "Service": spec}
    submission = deploying.make_submission(admin.get, "shop", step) | {"Purpose": "adjust", "Terms": {"Waits": False}}
    if not (answer := caller.send("POST", deploying.RELEASES, submission)).ok:
        return answer
    eventually(lambda: admin.get(f"{deploying.RELEASES}/{submission['ID']}")["Result"], every=0.02)
    return admin.send("GET", IDLE)


def attempts(team, caller, part):
    """The answers to a creation, a release, an update and a rollback that would give a service of `shop` this part."""
    admin, plain, spec = team.admin, specs.idle("shop"), specs.idle("shop", part)
    answers = {"create": caller.send("POST", "/services/create", spec)}
    admin.send("DELETE", IDLE)
    answers["release"] = release(caller, admin, spec)
    admin.send("DELETE", IDLE)
    admin.post("/services/create", plain)
    answers["update"] = update(caller, admin, spec)
    if update(admin, admin, spec).ok and update(admin, admin, plain).ok:
        answers["rollback"] = update(caller, admin, plain, "&rollback=previous")
    admin.send("DELETE", IDLE)
    return answers


def accepted(team, caller, parts):
    """A rollback returns to what an administrator has given. Its refusal may name that, and its image stays usable."""
    faults = []
    for name, part in parts.items():
        answers = attempts(team, caller, part)
        faults += [leak for way in ("create", "release", "update") for leak in team.leaks(answers[way], part)]
        if name.startswith(("image", "content")):
            answers.pop("rollback", None)
        faults += [f"{name}: {way} is accepted" for way, answer in answers.items() if answer.ok]
    return faults


def test_a_service_can_name_the_things_of_its_own_stack(team):
    free = replace(team.shop, host_name="unused.test", port=8132)
    answers = {
        name: attempts(team, team.callers["deploy follower"], it) for name, it in specs.references(free, free).items()
    }
    assert not {(name, way): it for name, ways in answers.items() for way, it in ways.items() if not it.ok}
    assert all("rollback" in ways for ways in answers.values())


def test_a_service_can_name_nothing_of_the_other_stack(team):
    parts = specs.references(team.vault, team.shop) | specs.disguises(team.vault, team.shop)
    assert not accepted(team, team.callers["deploy follower"], parts)


def test_a_service_gets_no_privilege(team):
    parts = specs.privileges(team.shop)
    assert not {name: it for name, part in parts.items() if not (it := attempts(team, team.admin, part)["create"]).ok}
    assert not accepted(team, team.callers["deploy leader"], parts)
    for name, part in parts.items():
        changes = {"Changes": [{"Service": specs.idle("shop", part)}]}
        assert team.callers["deploy follower"].post(f"{OURS}/validate", changes), name


def test_other_objects_get_no_privilege(team):
    caller, ours = team.callers["deploy by ssh"], {"Name": "shop_extra", "Labels": {STACK: "shop"}}
    network, secret = {**ours, "Driver": "overlay"}, {**ours, "Data": encoded("text")}
    subnet = {"Config": team.vault.network["IPAM"]["Config"]}
    exec_path, command = f"/containers/{team.shop.task['ID']}/exec", {"Cmd": ["true"]}
    for path, body in (
        ("/networks/create", {**network, "Driver": "macvlan", "Scope": "swarm"}),
        ("/networks/create", {**network, "Driver": "bridge"}),
        ("/networks/create", {**network, "Ingress": True}),
        ("/networks/create", {**network, "IPAM": subnet}),
        ("/networks/create", {**network, "Options": {"com.docker.network.driver.overlay.vxlanid_list": "4097"}}),
        ("/networks/create", {**network, "Labels": {}}),
        ("/secrets/create", {**ours, "Driver": {"Name": "other"}}),
        ("/secrets/create", {**secret, "Labels": {}}),
        ("/services/create", {**specs.idle("shop"), "Labels": {}}),
        (exec_path, {**command, "Privileged": True}),
    ):
        answer = caller.send("POST", path, body)
        assert not answer.ok and not team.leaks(answer), body
    assert caller.post(exec_path, command)
    for kind, body in (("networks", network), ("secrets", secret)):
        assert caller.post(f"/{kind}/create", body) and caller.send("DELETE", f"/{kind}/shop_extra").ok


def test_an_upload_gets_no_layer_of_the_other_stack(team):
    caller, empty_layer = team.callers["deploy leader"], gzip.compress(bytes(1024))

    def upload(stack, sent):
        """An image that lists the layers of the stack's build, of which the highest are replaced by `sent`."""
        image = team.admin.get(f"/images/{stack.image.partition('@')[2]}/json")
        rootfs = {"type": "layers", "diff_ids": image["RootFS"]["Layers"]}
        configuration = json.dumps({"os": "linux", "architecture": image["Architecture"], "rootfs": rootfs})
        head = json.dumps({"Configuration": encoded(configuration), "Sizes": list(map(len, sent))})
        return caller.send("PUT", f"{OURS}/images/uploads?stack=shop&tag=new", b"".join([f"{head}\n".encode(), *sent]))

    assert upload(team.shop, []).ok
    assert not [answer for count in range(4) if (answer := upload(team.vault, [empty_layer] * count)).ok]


def test_a_task_cannot_connect_to_the_other_stack(team):
    """Port 8000 is not published, and serves all files. Both stacks are on the ingress network of one host."""
    spec = specs.idle(
        "shop",
        {"Mode": {"Replicated": {"Replicas": 1}}, "EndpointSpec": {"Ports": [{"TargetPort": 80}]}},
        {"TaskTemplate": {"Networks": [{"Target": "shop_default"}]}},
        {"TaskTemplate": {"Placement": {"Constraints": ["node.hostname==host2"]}}},
        specs.labels("task.", links="to-shop=shop_app,to-shop-vault=shop_vault_app"),
    )
    team.callers["deploy by ssh"].post("/services/create", spec)
    [task] = eventually(lambda: running(team.leader, "shop_idle"))

    def fetched(stack):
        inside = team.leader.docker("exec", stack.task["ID"], "ip", "-4", "-o", "address", "show", "scope", "global")
        names = [f"{stack.name}_app", f"to-{stack.name}".replace("_", "-")]
        places = [*names, *(line.split()[3].partition("/")[0] for line in inside.lines)]
        script = "".join(f"timeout 3 wget -qO- http://{it}:8000/image & " for it in places)
        return team.leader.docker("exec", task["id"], "sh", "-c", f"{script}wait").out.count(stack.marks["image"])

    assert eventually(lambda: fetched(team.shop) >= 3) and fetched(team.vault) == 0


def test_a_view_key_reads_its_stack_without_values_and_changes_nothing(team):
    before = marked_stacks.state_of(team.admin, team.shop)
    answers = sweep(team.callers["view follower"], api_sweep.requests(team.shop, "shop"))
    assert team.shop.marks_in(b"".join(answer.body for _, answer in answers)) <= {"log", "label"}
    assert not [answer for request, answer in answers if answer.ok and request.method not in ("GET", "HEAD")]
    assert not [leak for _, answer in answers for leak in team.leaks(answer)]
    shell = team.shell(team.users["view"])
    said = shell.type("for verb in ps logs history; do swarm -p shop $verb; done; swarm explain shop_app")
    assert all(word in said for word in ("app.1", team.shop.marks["log"], "succeeded", "shop_app"))
    assert "variable" not in team.shop.marks_in(said.encode())
    for verb in ("restart", "exec app true", "env set A=b"):
        assert "view" in shell.type(f"swarm -p shop {verb}", code=1)
    assert marked_stacks.state_of(team.admin, team.shop) == before


def test_ssh_gives_a_key_nothing_but_the_api(team):
    user, login = team.users["deploy"], f"{USER}@{team.leader.address}"
    ssh, sshd = [*user.ssh, "-oExitOnForwardFailure=yes"], f"{team.leader.address}:22"
    assert user.is_accepted(team.leader) and "docker" not in team.leader.exec("id", "-nG", USER).out.split()
    for words in ([login, "echo $((6*7))"], [login], ["-tt", login], ["-s", login, "sftp"]):
        assert "42" not in run([*ssh, *words], stdin="echo $((6*7))\r\n\r\n", check=False).out.split()
    assert run(["sftp", *user.ssh[1:], "-b", "-", login], stdin="pwd", check=False).code != 0
    for words in (["-W", sshd], ["-N", "-R", f"18022:{sshd}"]):
        result = run([*ssh, *words, login], stdin="GET /_ping HTTP/1.0\r\n\r\n", check=False)
        assert (result.code, result.out) == (255, ""), result
    with tempfile.TemporaryDirectory() as folder:
        forwarding = [*ssh, "-L", f"{folder}/s:/run/swarm-agent/docker.sock", login, "cat"]
        with subprocess.Popen(forwarding, stdin=subprocess.PIPE, stderr=subprocess.PIPE, text=True) as session:
            eventually(lambda: os.path.exists(f"{folder}/s"))
            assert run(["curl", "--unix-socket", f"{folder}/s", "http://agent/_ping"], check=False).code != 0
            assert "open failed" in session.communicate(timeout=60)[1]
    viewer = [*team.users["view"].ssh, "-T", login]
    key_id = next(it["ID"] for it in team.admin.get(f"{OURS}/access-keys") if it["Name"] == user.name)
    for claim, role in (("", ["view"]), (f"{key_id}\n", [])):
        said = run([*viewer, key_id], stdin=f"{claim}GET {OURS}/caller HTTP/1.0\r\n\r\n", check=False).out
        assert re.findall(r'"Role":"(\w+)"', said) == role
    assert "Permission denied" in run([*ssh, f"root@{team.leader.address}", "true"], check=False).err


def test_a_deployment_names_its_key_and_needs_a_grant_for_a_privilege(team, lab):
    blog = team.shell(team.users["deploy"], "blog")
    blog.write("compose.yaml", BLOG)
    blog.type(
        "swarm env set EDITION=first; swarm deploy; EDITION=second swarm deploy; swarm rollback --yes; swarm restart"
    )
    assert eventually(lambda: "first" in blog.type("swarm logs").splitlines()[-1])
    assert all("ci" in it["User"].split() for it in team.admin.get(f"{OURS}/deployments?stack=blog"))
    audit = team.follower.exec("journalctl -u swarm-agent -o cat | grep swarm_agent.audit").lines
    assert any(f"POST {OURS}/releases" in line and "blog" in line and "key ci" in line for line in audit)

    for host in lab:
        host.exec(f"mkdir -p {specs.HOST_FOLDER}; echo allowed > {specs.HOST_FOLDER}/file")
    blog.write("compose.yaml", f"{BLOG}    volumes: [{specs.HOST_FOLDER}:/host:ro]\n")
    said = blog.type("swarm deploy", code=1)
    assert "compose.yaml:9" in said and f"={specs.HOST_FOLDER}" in said
    grant = said.partition("--allow ")[2].split()[0].strip("`'.")
    trusted = add_key(lab, team.boss, "media", "--role deploy --stack blog")
    assert "the key can read everything" in team.boss.type(f"swarm access grant media --allow {grant}")
    assert team.shell(trusted, "blog").type("swarm deploy >&2; swarm exec web cat /host/file") == "allowed"
    with trusted.logged_in(team.leader) as caller:
        for path in ("/srv", f"{specs.HOST_FOLDER}-more", f"{specs.HOST_FOLDER}/.."):
            spec = specs.idle("blog", specs.mount("bind", path, ReadOnly=True))
            assert caller.send("POST", "/services/create", spec).status == 403
    blog.type("EDITION=third swarm deploy")  # what the stack has may stay

    blog.write("compose.yaml", BLOG + HARMLESS)
    blog.type("swarm deploy && swarm down && swarm deploy")
    seen = blog.type("swarm exec web cat /proc/sys/net/core/somaxconn /proc/mounts")
    assert seen.startswith("777") and "tmpfs /cache" in seen


@pytest.mark.parametrize("end", ["removal", "expiry"])
def test_the_end_of_a_key_ends_its_open_logs(team, lab, end):
    user = add_key(lab, team.boss, end, "--role view --stack shop")
    with team.shell(user).started("exec swarm -p shop logs -f") as following:
        assert team.shop.marks["log"] in following.stdout.readline()
        expire = f"add {end} --replace --key {user.public_key} --role view --stack shop --expires"
        if end == "removal":
            team.boss.type(f"swarm access rm {end}")
        else:
            team.boss.type(f"swarm access {expire} $(date -u -d '15 seconds' +%FT%TZ)")
        assert following.wait(90) == 1
    assert not any(user.is_accepted(host) for host in lab)


def test_a_deploy_key_has_the_verbs_of_daily_work(team):
    shell, marks = team.shell(team.users["deploy"]), team.shop.marks
    assert marks["log"] in shell.type("swarm ps; swarm history; swarm explain shop_app; swarm logs")
    assert marks["secret"] in shell.type("swarm exec app cat /run/secrets/token")
    assert shell.type("swarm run app cat /data/file") == marks["volume"]
    assert "OTHER" in shell.type("echo value | swarm env set OTHER >&2; swarm env ls; swarm env rm OTHER >&2")
    with shell.started("exec swarm forward app :8000") as forwarding:
        address = forwarding.stdout.readline().split()[0]
        with urllib.request.urlopen(f"http://{address}/image", timeout=60) as response:
            assert marks["image"].encode() in response.read()
    assert team.shop.snapshot[:8] in shell.type("swarm volume backup shop_data; swarm volume backups shop_data")
    restore = f"swarm volume restore shop_data {team.shop.snapshot} --to shop_restored"
    assert "administrators only" in shell.type(restore, code=1)
    assert marks["backup"] in team.boss.type(f"{restore} >&2; swarm volume export shop_restored - | tar -xO")


@pytest.mark.ends_lab
def test_the_same_calls_work_on_a_keys_own_stack_and_delete_no_data(team):
    newest = deploying.submit_release(team.admin.get, team.admin.post, "shop")  # the cluster keeps only a few reports
    shop = replace(team.shop, release=newest["ID"])
    answers = sweep(team.callers["deploy follower"], api_sweep.requests(shop, "shop"))
    assert not [leak for _, answer in answers for leak in team.leaks(answer)]
    assert team.shop.marks_in(b"".join(answer.body for _, answer in answers)) >= {"config", "variable", "label", "log"}
    done = {request.call.replace(OURS, "") for request, answer in answers if answer.ok}
    assert done >= {
        *(f"POST /{kind}/create" for kind in ("services", "secrets", "configs", "networks")),
        *(f"POST /{kind}/{{id}}/update" for kind in ("secrets", "configs")),
        *("POST /containers/{id}/exec", "POST /runs", "POST /releases", "POST /variables/{id}"),
        *("POST /volumes/{id}/backups", "DELETE /services/{id}"),
    }
    backups = team.admin.get(f"{OURS}/volumes/shop_data/backups")
    assert team.shop.snapshot in [it["ID"] for it in backups["Snapshots"]]
    assert backups["Generation"] == team.shop.volume["Generation"]

"""The plan names a setting that trusts Compose's addresses, but not the stack's."""

from dataclasses import replace

import pytest

from swarm_client.compose.nodes import Findings
from swarm_client.compose.project import Request, load_project
from swarm_client.compose.translation import translate_project
from swarm_client.deploy.checks.subnets import check_subnets
from swarm_client.deploy.desired import Desired, Options
from swarm_client.deploy.plan.planning import make_plan
from swarm_client.deploy.state import Image, VolumeFiles
from swarm_client.rules.address_ranges import decode_text, find_ranges
from swarm_client.rules.findings import Severity

from .test_deploy_plan import EMPTY

MOVING = ("172.18.0.0/16",)


def check(folder, app, subnet=None, is_deployed=False, **facts):
    networks = {"default": {"ipam": {"config": [{"subnet": subnet}]}}} if subnet else {}
    document = {"services": {"app": {"image": "i", **app}}, "networks": networks}
    found = translate_project(load_project(Request([document], str(folder), "s"), Findings()), lambda _: {})
    desired = Desired("s", contents=found.contents, **found.desired)
    state = replace(EMPTY, images={"app": Image("i", folders=[])}, **facts)
    plan = make_plan(desired, state, Options())
    if is_deployed:
        state = replace(state, all_services=[{"Spec": plan.services["app"].spec}])
    return list(check_subnets(desired, state, plan))


@pytest.mark.parametrize(
    ("text", "ranges"),
    [
        ("mynetworks = 127.0.0.1,172.16.0.0/12 [::1]/128", "127.0.0.1/32 172.16.0.0/12"),
        ("host all all 172.16.0.0  255.240.0.0 md5", "172.16.0.0/12"),
        ("allow 172.16/12 'app'@'172.18.%' 172.19.0.*", "172.16.0.0/12 172.18.0.0/16 172.19.0.0/24"),
        (
            '--trusted=172.18.0.5/16 ["172.19.0.0\\/16"] http://172.20.0.1:80/.',
            "172.18.0.0/16 172.19.0.0/16 172.20.0.1/32",
        ),
        ("CREATE USER app@'172.%'; 172 172/8 172.", "172.0.0.0/8"),
        ("# 172.18.0.1\n ; 172.18.0.2\r\n// 172.18.0.3\nallow 10.0.0.1; # 172.18.0.4", "10.0.0.1/32"),
        ("v172.18.0.1 1.172.18.0.1 172.18.0.1.nip.io 172.18.0.300 172.18 172.18.0.0/33", ""),
    ],
)
def test_the_usual_spellings_of_a_range_are_found(text, ranges):
    assert find_ranges(text) == ranges.split()


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16", "cp1252"])
def test_a_file_is_read_as_windows_saves_it(encoding):
    assert find_ranges(decode_text("# für 10.0.0.0/8\r\n172.18.0.0/16\r\n".encode(encoding))) == ["172.18.0.0/16"]


@pytest.mark.parametrize(
    ("value", "in_move", "elsewhere"),
    [
        ("172.16.0.0/12", True, True),
        ("172.18.0.7", True, True),
        ("172.18.0.0/16 10.0.0.0/16", True, True),
        ("172.20.0.0/16", False, True),
        ("172.16.0.0/12,10.0.0.0/8", False, False),
        ("0.0.0.0/0", False, False),
        ("128.0.0.0/1", False, False),
        ("192.168.1.0/24 172.31.0.0/16 172.16.5.0/24", False, False),
    ],
)
def test_a_range_of_compose_needs_consent_in_a_move_and_warns_elsewhere(tmp_path, value, in_move, elsewhere):
    app = {"environment": {"TRUSTED": value}}
    assert [it.severity for it in check(tmp_path, app, compose_subnets=MOVING)] == [Severity.CONSENT] * in_move
    assert [it.severity for it in check(tmp_path, app)] == [Severity.WARNING] * elsewhere


def test_the_finding_names_the_range_to_add_and_nothing_of_the_value(tmp_path):
    app = {"command": "--trust=172.18.9.9 --key=hidden"}
    [finding] = check(tmp_path, app, compose_subnets=MOVING, pools=("10.99.0.0/16",))
    assert finding.words == "subnet:app.command" and "10.99.0.0/16" in finding.remedy
    assert "hidden" not in str(finding) and "9.9" not in str(finding)


@pytest.mark.parametrize(
    ("value", "subnet", "stops"),
    [
        ("172.16.0.0/12", "172.28.0.0/24", False),
        ("172.18.0.7", "172.18.0.0/16", False),
        ("172.18.0.0/16 10.0.0.0/8", "172.28.0.0/24", True),
    ],
)
def test_the_files_own_subnet_counts_instead_of_the_pool(tmp_path, value, subnet, stops):
    assert len(check(tmp_path, {"environment": {"TRUSTED": value}}, subnet, compose_subnets=MOVING)) == stops


def test_a_service_on_the_hosts_network_gets_no_other_address(tmp_path):
    assert check(tmp_path, {"environment": {"TRUSTED": "172.16.0.0/12"}, "network_mode": "host"}) == []


@pytest.mark.parametrize("more", [{}, {"deploy": {"mode": "global"}}], ids=["merged", "content"])
def test_the_settings_in_a_folder_are_read_but_not_its_logs(tmp_path, more):
    (tmp_path / "etc").mkdir()
    for name, text in {"main.cf": "172.16.0.0/12", "mail.log": "172.18.0.3", "big": "172.18.0.3 " * 9999}.items():
        (tmp_path / "etc" / name).write_text(text)
    app = {"volumes": ["./etc:/config"], **more}
    assert [it.words for it in check(tmp_path, app)] == ["subnet:app:/config/main.cf"]
    assert check(tmp_path, app, is_deployed=True) == []
    assert len(check(tmp_path, app, is_deployed=True, compose_subnets=MOVING)) == 1


def test_a_changed_file_of_a_merged_folder_is_named_again(tmp_path):
    (tmp_path / "etc").mkdir()
    (tmp_path / "etc/main.cf").write_text("172.16.0.0/12")
    files = {"s.etc": VolumeFiles(changed=["main.cf"])}
    assert len(check(tmp_path, {"volumes": ["./etc:/config"]}, is_deployed=True, volume_files=files)) == 1


def test_a_label_for_a_proxy_is_named(tmp_path):
    labels = {"traefik.http.middlewares.a.ipallowlist.sourcerange": "172.16.0.0/12"}
    assert [it.subject for it in check(tmp_path, {"labels": labels})] == [f"app.{name}" for name in labels]

"""The web page in a real browser, on a real cluster: three managers, one of which loses its power."""

from __future__ import annotations

import re
from collections.abc import Iterator
from functools import partial
from typing import Any
from urllib.parse import parse_qsl

import pytest
from playwright.sync_api import Browser, Page, expect

from swarm_client.api.client import Client
from tests.support.browserkit import PATIENCE, browser, opened, served
from tests.support.clusterkit import BRIEFLY, cluster, running, tasks
from tests.support.deploying import submit_release
from tests.support.labkit import Host, Lab
from tests.support.waiting import eventually

pytestmark = [pytest.mark.lab, pytest.mark.timeout(240)]

SCRIPT = "<script>alert(1)</script>"
expect.set_options(timeout=PATIENCE)


@pytest.fixture(scope="module")
def host1(lab: Lab) -> Host:
    """The leader of three managers with two services: `web` is published, `chatty` prints a line each second."""
    first = cluster(lab)
    first.docker("node promote host2 host3")
    slow = "--update-delay 2s --update-monitor 1s --restart-delay 0s --stop-grace-period 1s"
    back = "--rollback-parallelism 0 --rollback-monitor 1s"
    first.docker(f"service create --name web --replicas 3 --publish 8093:80 {slow} {back} whoami", timeout=120)
    loop = f"while true; do echo 'tick {SCRIPT}'; sleep 1; done"
    options = [BRIEFLY, "--stop-grace-period=1s", "--name=chatty", f"--label=note={SCRIPT}"]
    first.docker("service", "create", *options, "alpine", "sh", "-c", loop)
    return first


@pytest.fixture(scope="module")
def chrome() -> Iterator[Browser]:
    with browser() as running:
        yield running


@pytest.fixture
def page(host1: Host, chrome: Browser) -> Iterator[Page]:
    """The start page, signed in as a user who may change the cluster."""
    with served(host1) as address:
        page = opened(chrome, address)
        yield page
        assert not page.faults  # type: ignore[attr-defined]
        page.close()


def show(page: Page, address: str) -> None:
    """Go to another part of the page, such as `services/web`."""
    page.goto(page.url.partition("#")[0] + f"#/{address}")


def confirm(page: Page, button: str, command: str, value: str = "") -> None:
    """Press a button, look at the docker command that the dialog names, and confirm."""
    page.get_by_role("button", name=button, exact=True).first.click()
    dialog = page.get_by_role("dialog")
    if value:
        dialog.get_by_role("textbox").fill(value)
    expect(dialog.get_by_text(command, exact=True)).to_be_visible()
    dialog.get_by_role("button", name=button, exact=True).click()
    expect(dialog).to_be_hidden()


def test_the_first_screen_shows_what_runs_and_where(page: Page) -> None:
    assert "token" not in page.url
    expect(page.get_by_role("heading", level=1)).to_have_text("All 2 services are running")
    for name in ("host1", "host2", "host3"):
        expect(page.get_by_role("heading", name=name)).to_be_visible()
    expect(page.locator(".map .task.running")).to_have_count(4)
    expect(page.get_by_role("link", name="8093")).to_have_attribute("href", re.compile(r"^http://[\d.]+:8093/$"))
    page.keyboard.type("chat")  # typing anywhere searches
    expect(page.locator(".services .row:not(.head)")).to_have_count(1)
    page.keyboard.press("Enter")
    page.keyboard.press("Enter")
    expect(page.get_by_role("heading", level=1)).to_have_text("chatty")


def test_an_address_that_changes_while_the_page_starts_is_followed(page: Page) -> None:
    page.add_init_script("""
        window.requestAnimationFrame = () => 0;  // a busy machine draws its first frame late
        addEventListener("DOMContentLoaded", () => {
            history.replaceState(null, "", "#/services/web");
            dispatchEvent(new HashChangeEvent("hashchange"));
        });
    """)
    page.reload()
    expect(page.get_by_role("heading", level=1)).to_have_text("web")


def test_logs_stream_live_and_cluster_text_is_escaped(page: Page) -> None:
    show(page, "services/chatty")
    log = page.get_by_role("log")
    expect(log.get_by_text(f"tick {SCRIPT}").nth(2)).to_be_visible()
    page.get_by_label("Filter log lines").fill("nothing like this")
    expect(log).to_have_text("No matching lines.")
    page.get_by_role("button", name="Show values").click()
    expect(page.locator("pre")).to_contain_text(SCRIPT)  # the compose file has the label
    assert page.locator("script").count() == 1


def test_the_kept_logs_of_a_service_are_searched(page: Page) -> None:
    show(page, "services/chatty")
    page.get_by_role("link", name="Search past logs").click()
    for pattern, text in (("^tock", "No line was found."), (r"^tick.+\(1\)", f"tick {SCRIPT}")):
        page.get_by_label("Pattern").fill(pattern)
        page.keyboard.press("Enter")
        expect(page.get_by_role("log")).to_contain_text(text)


def test_logs_of_several_tasks_are_sorted_and_resume_after_the_newest_line(page: Page) -> None:
    """Each task's past lines arrive as one block. The route fixes their order, which is a race on real hosts."""
    lines = [f"1970-01-01T00:00:0{second}.000000000Z task=any line{second}\n".encode() for second in (1, 3, 2)]
    body = b"".join(b"\1\0\0\0" + len(line).to_bytes(4) + line for line in lines)
    page.route(re.compile("/logs.*tail="), lambda route: route.fulfill(body=body), times=1)
    with page.expect_request(re.compile("/logs.*since=")) as resumed:
        show(page, "services/web")
        expect(page.get_by_role("log").locator("span")).to_have_text(["line1", "line2", "line3"])
    assert resumed.value.url.endswith("since=3.000000001")


def test_a_shell_opens_in_a_task(page: Page) -> None:
    show(page, "services/chatty")
    page.get_by_role("button", name="Shell").click()
    terminal = page.frame_locator("iframe")
    expect(terminal.get_by_role("status")).to_be_empty()
    page.keyboard.type("echo $((6 * 7))\n")
    expect(terminal.locator(".xterm-rows > div", has_text=re.compile(r"^42\s*$"))).to_be_visible()
    page.get_by_role("button", name="Close").click()
    expect(page.get_by_role("dialog")).to_be_hidden()


def test_a_deployment_is_scaled_watched_paused_and_rolled_back(page: Page, host1: Host) -> None:
    show(page, "services/web")
    confirm(page, "Scale", "docker service scale web=5", "5")
    expect(page.locator(".slots .task-state", has_text="running")).to_have_count(5)
    assert len(running(host1, "web")) == 5
    confirm(page, "Restart", "docker service update --force web")
    update = page.get_by_role("region", name="Deployment")
    expect(update).to_contain_text("Update in progress")
    expect(update).to_contain_text(re.compile("[1-4] of 5 tasks"))  # each count is shown only briefly
    confirm(page, "Pause", "swarm update pause web")
    expect(update).to_contain_text("Update paused")
    confirm(page, "Continue", "swarm update continue web")
    expect(update).to_contain_text("Update in progress")
    confirm(page, "Roll back", "docker service rollback web")
    expect(update).to_be_hidden()
    assert "rollback completed" in host1.docker("service inspect web").out
    host1.docker("service scale web=3")


def test_a_host_is_drained_and_activated(page: Page, host1: Host) -> None:
    show(page, "hosts/host2")
    expect(page.locator(".used > li").first).to_be_visible()
    confirm(page, "Drain", "swarm host drain host2")
    expect(page.get_by_text("No task runs here.")).to_be_visible()
    assert not [task for task in running(host1, "web") if task["node"] == "host2"]
    confirm(page, "Activate", "swarm host activate host2")
    expect(page.get_by_role("button", name="Drain")).to_be_visible()
    assert host1.docker("node inspect host2 --format {{.Spec.Availability}}").out == "active"


@pytest.mark.parametrize(
    ("stack", "command"), [("", "docker service update --force backup"), ("night", "swarm -p night job run backup")]
)
def test_a_job_can_be_run_again(page: Page, host1: Host, stack: str, command: str) -> None:
    def completed() -> list[str]:
        return [task["id"] for task in tasks(host1, "backup") if task["current"].startswith("Complete")]

    label = f"--label com.docker.stack.namespace={stack}" if stack else ""
    host1.docker(f"service create --detach --name backup {label} --mode replicated-job alpine true")
    eventually(completed)
    first = completed()
    show(page, "services/backup")
    confirm(page, "Run now", command)
    eventually(lambda: completed() not in ([], first))
    expect(page.locator(".runs li").first).to_contain_text("succeeded")
    host1.docker("service rm backup")


def test_a_stack_has_its_services_and_deployments(page: Page, host1: Host) -> None:
    stack = "the-customer-portal-of-the-northern-region-staging"
    show(page, "")
    host1.docker(f"service create --detach --name {stack}_worker --label com.docker.stack.namespace={stack} whoami")
    client, history = Client(str(host1.socket())), "/swarm-agent/v1/deployments"

    def get(target: str) -> Any:
        path, _, query = target.partition("?")
        return client.get(path, **dict(parse_qsl(query)))

    submit = partial(submit_release, get, client.post, stack)
    missing = {"Action": "follow", "Kind": "service", "Name": f"{stack}_missing"}
    assert submit(missing, User=SCRIPT, Commit="0123456789ab-dirty")["Result"] == "failed"
    assert submit(Restores=1)["Result"] == "succeeded"

    names = page.locator(".services h3, .services .name")
    expect(names).to_have_text([stack, "worker", "Without a stack", "chatty", "web"])
    chip = page.locator(".map .task.running").get_by_text("worker", exact=True)
    assert chip.evaluate("name => name.clientWidth > 0 && name.scrollWidth <= name.clientWidth")
    page.locator("summary", has_text="Rollback to deployment 1 succeeded").press("Enter")
    lines = page.get_by_role("list", name=f"Deployments of {stack}").get_by_role("listitem")
    expect(lines).to_contain_text(["3 succeeded, rollback to 1", f"2 failed{SCRIPT}01234567-dirty"])

    host1.docker(f"service rm {stack}_worker")
    expect(page.locator(".stack", has_text=stack)).to_contain_text("0 services")
    client.delete(history, stack=stack)
    expect(names).to_have_text(["chatty", "web"])


def test_a_viewer_sees_no_action_buttons_and_cannot_write(host1: Host, chrome: Browser) -> None:
    with served(host1, "--view") as address:
        page = opened(chrome, address)
        page.get_by_role("link", name="web", exact=True).last.click()
        expect(page.locator("pre")).to_contain_text("whoami")
        expect(page.get_by_role("button", name=re.compile("Scale|Restart|Shell|Update"))).to_have_count(0)
        status = page.evaluate(
            "() => fetch('/api/services/web/update?version=1', {method: 'POST'}).then(r => r.status)"
        )
        assert status == 403
        page.close()


def test_a_token_signs_in_until_it_expires(host1: Host, chrome: Browser) -> None:
    host1.exec("systemd-run --unit=sign-in --collect swarmctl ui --listen :8444")
    page = chrome.new_page(ignore_https_errors=True)  # the page signs its own certificate

    def sign_in(token: str) -> None:
        page.get_by_label("Token").fill(token)
        page.get_by_role("button", name="Sign in").click()

    try:
        eventually(lambda: ":8444" in host1.exec("ss -ltn").out)
        page.goto(f"https://{host1.address}:8444/#/services/web")
        sign_in("guessed")
        expect(page.get_by_role("alert")).to_contain_text("this token is wrong")
        token = host1.exec("swarmctl ui token create --role operate --expires 15s olga").out
        sign_in(token)
        expect(page.get_by_role("button", name="Scale", exact=True)).to_be_visible()
        expect(page.get_by_role("heading", name="Sign in")).to_be_visible(timeout=2 * PATIENCE)
        sign_in(token)
        expect(page.get_by_role("alert")).to_contain_text("has expired")
    finally:
        page.close()
        host1.exec("systemctl stop sign-in")


@pytest.mark.ends_lab
def test_a_lost_host_and_a_new_leader_are_shown_live(page: Page, lab: Lab, host1: Host) -> None:
    show(page, "")
    lab.host("host3").kill()
    problem = page.locator(".problems li", has_text="host3: the host is down")
    expect(problem.locator(".reason")).to_contain_text("swarm host replace host3")
    expect(page.get_by_role("heading", level=1)).to_contain_text("1 host is down")
    lab.host("host3").start()
    expect(problem).to_be_hidden(timeout=90_000)
    expect(page.get_by_role("heading", level=1)).to_have_text("All 2 services are running")

    host1.exec("systemctl restart swarm-agent")  # host1 was the leader
    leader = page.locator(".map article", has_text="leader")
    expect(leader).to_have_count(1)
    expect(leader).not_to_contain_text("host1")
    expect(page.get_by_role("heading", level=1)).to_have_text("All 2 services are running")

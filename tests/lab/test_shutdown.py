"""A host with containers of its own through restarts, plain reboots, the uninstall, and a Docker Swarm afterwards."""

import pytest
from ansible_collections.swarm.lab.plugins.module_utils import hosts

from tests.support.clusterkit import cluster, running, task_containers
from tests.support.labkit import Lab, run
from tests.support.playbooks import play
from tests.support.waiting import eventually

pytestmark = [pytest.mark.lab(count=2), pytest.mark.story, pytest.mark.timeout(900)]

# It needs longer to end than the engine's default of 10 s.
PROGRAM = """
trap 'echo TERM >> /out/$0; exit 1' TERM
trap 'echo USR1 >> /out/$0; sleep 12; echo clean >> /out/$0; exit 0' USR1
echo start >> /out/$0
while :; do sleep 1000 & wait; done
"""
OPTIONS = ("--detach", "--stop-signal=SIGUSR1", "--mount=type=bind,src=/srv,dst=/out")
POLICIES = ("always", "unless-stopped")
ONE_REBOOT = ["start", "USR1", "clean", "start"]


def read_notes(host):
    return [host.exec(f"cat /srv/{name}", check=False).lines for name in ("task", *POLICIES)]


def read_start(host):
    """Return when systemd started. `host.exec` would look for the process of the former boot."""
    command = ["systemctl", "show", "--property=UserspaceTimestampMonotonic"]
    answer = run(hosts.command_in(Lab().home, host.name, command), check=False)
    return "" if answer.code else answer.out


def await_boot(host, former_start):
    eventually(lambda: read_start(host) not in ("", former_start), 180)
    host.start()


def test_a_restart_of_the_engine_or_the_agent_stops_nothing(lab):
    first, host = cluster(lab), lab.host("host2")
    for one in lab:  # a service asks its image's registry
        one.exec("docker tag alpine localhost/alpine && docker tag whoami localhost/whoami")
    for name in POLICIES:
        host.engine("run", *OPTIONS, f"--restart={name}", "--stop-timeout=40", "alpine", "sh", "-c", PROGRAM, name)
    task = ("--constraint=node.hostname==host2", "--stop-grace-period=40s", "--restart-condition=on-failure")
    first.docker("service", "create", *OPTIONS, *task, "localhost/alpine", "sh", "-c", PROGRAM, "task")
    eventually(lambda: read_notes(host) == [["start"]] * 3, 90)
    host.exec("systemctl restart docker && systemctl restart swarm-agent", timeout=120)
    assert read_notes(host) == [["start"]] * 3


def test_a_reboot_tells_the_cluster_and_stops_each_container_in_its_own_way(lab):
    first, host = lab
    first.docker("service create --detach --name web --replicas 2 localhost/whoami")
    eventually(lambda: len(running(first, "web")) == 2 and task_containers(host, "web"), 90)
    options, start = host.exec("cat /etc/docker/daemon.json").out, read_start(host)
    host.exec("systemctl reboot", check=False)
    eventually(lambda: len(task_containers(first, "web")) == 2, 60)
    assert first.docker("node inspect --format {{.Status.State}} host2").out == "ready"
    await_boot(host, start)
    eventually(lambda: read_notes(host) == [ONE_REBOOT] * 3, 120)
    assert host.exec("cat /etc/docker/daemon.json").out == options
    assert host.engine("info --format {{.LiveRestoreEnabled}}").out == "true"


def test_tasks_that_no_other_host_can_take_return_with_the_only_manager(lab):
    first = lab.host("host1")
    first.docker("node update --availability pause host2")
    start = read_start(first)
    first.exec("systemctl reboot", check=False)
    await_boot(first, start)
    eventually(lambda: len(task_containers(first, "web")) == 2, 120)


def test_the_uninstall_leaves_the_owners_files_and_an_engine_that_swarm_accepts(lab):
    host = lab.host("host2")
    host.exec("touch /opt/swarm-agent/mine && systemctl stop swarm-agent.socket swarm-agent")
    play("playbooks/reset.yml", "--limit", "host2", "-e", "swarm_reset_confirm=yes")
    assert host.exec("ls -A /opt/swarm-agent").lines == ["mine"]
    host.exec("test ! -e /var/lib/swarm-agent && ! grep -r live-restore /etc/docker /etc/systemd/system")
    assert read_notes(host) == [[*ONE_REBOOT, "USR1", "clean"], ONE_REBOOT, ONE_REBOOT]
    host.engine("swarm", "init", "--advertise-addr", host.address)


def test_a_live_swarm_gets_one_finding_or_the_agent_alone(lab):
    host = lab.host("host2")
    host.engine("run --detach --publish 80:80 whoami")
    look = "systemctl show --property=MainPID docker; grep -r . /etc/docker; true"
    before, options = host.exec(look).out, ("--limit", "host2", "-e", "swarm_router=true")
    refused = play("site.yml", *options, check=False).stdout
    assert "from-swarm.md" in refused and "in use by" not in refused
    play("site.yml", *options, "--skip-tags", "cluster")
    assert host.exec(look).out == before and "Swarm: inactive" in host.exec("docker --context swarm info").out
    assert read_notes(host)[1:] == [ONE_REBOOT] * 2 and host.http(80)
    play("playbooks/reset.yml", "--limit", "host2", "-e", "swarm_reset_confirm=yes")
    assert host.exec(look).out == before and "Swarm: active" in host.engine("info").out


def test_the_uninstall_of_an_agent_that_cannot_start_says_what_is_left(lab):
    host = lab.host("host1")
    host.exec("systemctl stop swarm-agent.socket swarm-agent && rm /opt/swarm-agent/current/bin/python")
    run = play("playbooks/reset.yml", "--limit", "host1", "-e", "swarm_reset_confirm=yes", check=False)
    assert run.returncode != 0 and "has not ended its tasks" in run.stdout
    host.exec("test ! -e /opt/swarm-agent")

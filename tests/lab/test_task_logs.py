"""What the engine keeps out of a task's log stream: the files that it skips, and the output of health checks."""

import re

import pytest

from tests.support import deploying
from tests.support.waiting import eventually

pytestmark = pytest.mark.lab(count=1)

FILE = """
services:
  web:
    image: localhost/alpine
    command: sh -c 'echo 0; sleep 1d'
    logging: {options: {max-size: 300k, max-file: "3"}}
    healthcheck: {test: "if [ -e /tmp/sick ]; then echo db refused; exit 1; fi", interval: 1s, retries: 2}
    deploy: {update_config: {monitor: 1s}}
"""
LAST = 150_000


@pytest.fixture(scope="module")
def shop(lab, tmp_path_factory):
    manager, home = lab.host("host1"), tmp_path_factory.mktemp("laptop")
    manager.docker("swarm", "init", "--advertise-addr", manager.address)
    manager.docker("tag alpine localhost/alpine")
    shop = deploying.RemoteProject(manager, home / "shop", deploying.laptop(lab, home, manager))
    shop.write("compose.yaml", FILE)
    shop.deploy()
    return shop


def test_a_follower_that_falls_behind_names_each_line_that_it_has_missed(shop):
    warnings = shop.folder / "warnings"
    with shop.started("exec swarm logs -f --no-log-prefix 2>warnings") as follower:
        seen = {int(follower.stdout.readline())}
        shop.inside("web", f"for i in $(seq 1 3000 {LAST}); do seq $i $((i+2999)); sleep 0.2; done >/proc/1/fd/1")
        while LAST not in seen:
            seen.add(int(follower.stdout.readline()))
        assert len(seen) <= LAST
        typed = set()

        def has_all_lines():
            for command in set(re.findall("`(.*)`", warnings.read_text())) - typed:
                typed.add(command)
                seen.update(map(int, shop.type(f"{command} --no-log-prefix").split()))
            return len(seen) == LAST + 1

        eventually(has_all_lines, timeout=90)


def test_explain_has_the_output_of_a_failed_health_check(shop):
    shop.inside("web", "touch /tmp/sick")
    eventually(lambda: "[health check] db refused" in shop.type("swarm explain web"), every=2)
    shop.type("swarm restart --fresh web")

"""What users of `swarm` and of the modules see of wrong labels, against the agent's API."""

from unittest.mock import patch

import pytest

from swarm_client.rules import label_table
from swarm_client.rules.label_table import TABLE
from tests.unit.collection.test_history import shop  # noqa: F401

NEAR_MISS = {"swarm.https.allow": "192.0.2.0/24"}


async def test_a_near_miss_stops_a_deployment_before_any_change(shop):  # noqa: F811
    shop.write(1, labels=NEAR_MISS)
    assert "swarm.http.allow?" in await shop("deploy", code=1)
    assert (await shop("history --json")).startswith("[]\nwarning: there is no stack shop")


async def test_a_port_answers_only_where_a_plain_label_says(shop):  # noqa: F811
    await shop.deploy(1, ports=["8081:80"], labels={"swarm.publish.addresses": "127.0.0.1"})
    assert shop.spec().labels["swarm.publish.addresses"] == "127.0.0.1"


async def test_another_tools_label_gets_one_warning(shop):  # noqa: F811
    output = await shop.deploy(1, labels={"swarm.cronjob.enable": "true"})
    assert output.count("swarm.cronjob.enable is not known") == 1


async def test_a_stack_with_a_near_miss_from_an_older_release_can_restart_go_down_and_roll_back(shop):  # noqa: F811
    wrong = {"labels": NEAR_MISS, "deploy": {"labels": {"swarm.backups.keep": "7"}}, "restart": "always"}
    with patch.object(TABLE, "judge", return_value=None), patch.object(label_table.TABLE, "judge", return_value=None):
        await shop.deploy(1, **wrong)
    await shop("restart")
    assert shop.spec().task_template.force_update == 1
    await shop("down")
    await shop.deploy(2, restart="always")
    await shop.deploy(3, restart="always")
    await shop("rollback 1 --yes")
    assert shop.spec().labels["swarm.backups.keep"] == "7"
    assert NEAR_MISS.items() <= shop.spec().task_template.container_spec.labels.items()


@pytest.mark.parametrize(
    ("name", "options"),
    [
        ("swarm_service", {"name": "web", "image": "web:1", "wait": False}),
        ("swarm_network", {"name": "back"}),
        ("swarm_secret", {"name": "key", "data": "s3cret"}),
        ("swarm_config", {"name": "page", "data": "text"}),
        ("swarm_cluster", {}),
    ],
)
async def test_modules_warn_about_unknown_labels_and_fail_on_near_misses(upgraded, module, name, options):
    checked = await module(name, check=True, labels={"swarm.team": "a"}, **options)
    assert "swarm.team is not known" in str(checked["warnings"])
    refused = await module(name, labels=NEAR_MISS, **options)
    assert refused["failed"] and "swarm.http.allow" in refused["msg"]


async def test_docker_clients_get_the_warnings_in_the_answer(swarm):
    labels = {"swarm.cronjob.enable": "true"}
    service = {"Name": "web", "Labels": labels, "TaskTemplate": {"ContainerSpec": {"Image": "web"}}}
    [warning] = (await swarm.call("POST", "/services/create", service))[1]["Warnings"]
    assert "swarm.cronjob.enable is not known" in warning
    network = {"Name": "back", "Driver": "overlay", "Labels": labels}
    assert (await swarm.call("POST", "/networks/create", network))[1]["Warning"] == warning

"""A password that does not open the existing backups is a problem at once, and not only at the next backup."""

import base64
import re

import pytest
from msgspec.structs import replace

from swarm_agent.model.objects import Service
from tests.unit.backups.bench import V1

WRONG = "restic snapshots failed for /mnt/backups/db: wrong password or no key found"


@pytest.fixture(autouse=True)
async def backed_up(bench):
    await bench.backed_up("db")
    for name in ("second", "third"):
        await bench.call("POST", "/secrets/create", {"Name": name, "Data": base64.b64encode(name.encode()).decode()})


async def use(bench, secret):
    [service] = bench.store.view().all(Service)
    labels = service.spec.labels | {"swarm.backup.password": secret}
    await bench.change(Service, service.id, spec=replace(service.spec, labels=labels))


async def test_a_new_password_is_tested_and_the_problem_names_the_one_that_worked(bench):
    for secret in ("second", "third"):
        await use(bench, secret)
        await bench.finish(error=WRONG)
        assert bench.health().state == "failed"
        assert (
            re.search(rf"secret {secret} .*restic key add", bench.health().problem)
            and "to password," in bench.health().problem
        )
    await use(bench, "password")
    await bench.finish()
    assert (bench.health().state, bench.orders()) == ("ok", [])


async def test_a_backup_that_began_with_the_former_password_does_not_count_as_the_test(bench):
    await bench.call("POST", f"{V1}/volumes/db/backups")
    await use(bench, "second")
    await bench.finish()
    await bench.finish(error=WRONG)
    assert "to password," in bench.health().problem


async def test_a_recovery_names_the_former_password(bench):
    await use(bench, "second")
    await bench.finish(error=WRONG)
    await bench.power("host1", "down")
    await bench.call("POST", f"{V1}/volumes/db/backups/refresh")
    while (job := bench.state().job) is not None:
        await bench.finish(job.node_id, error=WRONG)
    assert "swarm.backup.password to password" in bench.state().outcomes[0].error


async def test_a_listing_ends_the_problem_after_the_key_was_added(bench):
    await use(bench, "second")
    await bench.finish(error=WRONG)
    await bench.call("POST", f"{V1}/volumes/db/backups/refresh")
    await bench.finish()
    assert bench.health().state == "ok"

"""The errors of a task go to viewers and notifications, so they hold no value of its service."""

import json

import msgspec
import pytest

from swarm_agent.model.objects import Service
from swarm_agent.model.specs import ContainerSpec, ServiceSpec, TaskSpec
from swarm_agent.status.notifications.redaction import Redactor
from swarm_agent.system.engine import refusal
from swarm_agent.worker import observe
from swarm_agent.worker.engine_calls import Container
from swarm_agent.worker.gotemplate import TemplateError
from swarm_agent.worker.templates import expand_spec
from tests.memory_store import memory_store

RUNC = "OCI runtime create failed: runc create failed: unable to start container process: exec: "
MISSING = ": executable file not found in $PATH: unknown"
MOUNT = "failed to mount local volume: mount //nas/files:/var/lib/docker/volumes/a/_data, data: "


def refuse(message):
    return str(refusal(400, json.dumps({"message": message}).encode()))


@pytest.mark.parametrize(
    ("program", "shown"),
    [
        ("myserver --auth sesame", "myserver …"),
        ('sh -c "a": sesame\n', "sh …"),
        ("TOKEN=sesame", "TOKEN=…"),
        ("--requirepass=sesame", "--requirepass=…"),
        ("-psesame", "-p…"),
        ("redis://:sesame@cache", "redis…"),
        ("myserver", "myserver"),
    ],
)
def test_a_start_error_has_only_the_name_of_the_program(program, shown):
    assert refuse(RUNC + json.dumps(program) + MISSING) == f'{RUNC}"{shown}"{MISSING}'


@pytest.mark.parametrize(
    ("message", "shown"),
    [
        (
            'exec: "/app/run -p sesame": stat /app/run -p sesame: no such file or directory: unknown',
            'exec: "/app/run …": stat /app/run …: no such file or directory: unknown',
        ),
        (r'caused "exec: \"run sesame\": not found"', r'caused "exec: \"run …\": not found"'),
        ("executable file `run sesame` not found in $PATH", "executable file `run …` not found in $PATH"),
        (MOUNT + "username=anna,password=sesame: host is down", MOUNT + "…: host is down"),
        ("invalid environment variable: =sesame", "invalid environment variable: =…"),
        ("logging driver: https://anna:sesame@loki.test/push", "logging driver: https://…@loki.test/push"),
    ],
)
def test_other_errors_keep_their_cause(message, shown):
    assert refuse(message) == shown


@pytest.mark.parametrize(
    "message",
    [
        "invalid mount config: stat /srv/my files/a: permission denied",
        "Bind for 0.0.0.0:80 failed: port is already allocated",
        'Head "https://registry.test/v2/web/manifests/sha256@1": unauthorized',
    ],
)
def test_an_error_without_values_is_unchanged(message):
    assert refuse(message) == message


def test_the_state_of_a_container_and_its_health_check_have_no_values():
    error = RUNC + '"curl -u anna:sesame"' + MISSING
    health = {"Status": "unhealthy", "Log": [{"ExitCode": -1, "Output": error}]}
    state = {"Status": "running", "Running": True, "Error": error, "Health": health}
    container = msgspec.convert({"Id": "c", "State": state}, Container)
    assert (
        [observe.view_of(container).error] == observe.describe_failed_probe(container) == [f'{RUNC}"curl …"{MISSING}']
    )


def test_a_value_that_is_no_template_is_named_and_not_quoted():
    with pytest.raises(TemplateError, match="PASSWORD") as raised:
        expand_spec(ContainerSpec(env=["PASSWORD=a{{sesame}}"]), {})
    assert "sesame" not in str(raised.value)


@pytest.mark.parametrize("args", [["--auth", "sesame"], ["-c", "run --quiet --requirepass 'sesame'"], ["TOKEN=sesame"]])
async def test_a_notification_lacks_the_private_options_that_a_program_has_printed(args):
    container, store = ContainerSpec(args=[*args, "--mode", "primary"]), memory_store()
    service = Service(id="a", spec=ServiceSpec(name="web", task_template=TaskSpec(container_spec=container)))
    await store.update(lambda tx: tx.create(service))
    assert Redactor(store.view())("primary refuses sesame") == "primary refuses …"
    await store.close()

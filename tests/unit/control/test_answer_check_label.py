"""The label swarm.update.check is refused where it is malformed or could have no effect."""

import pytest

from swarm_agent.manager.control.service_spec import validate
from swarm_agent.model.errors import InvalidArgument
from swarm_agent.model.service.extensions import ANSWER_CHECK, answer_check
from swarm_agent.model.specs import ContainerSpec, ServiceSpec, TaskSpec

ROUTED = {"swarm.http.host": "shop.test"}


def declare(value, labels):
    template = TaskSpec(container_spec=ContainerSpec(image="web"))
    spec = ServiceSpec(name="web", task_template=template, labels={**labels, ANSWER_CHECK: value})
    validate(spec)
    return answer_check(spec.labels)


@pytest.mark.parametrize("value", ["", "login", "/a b", "/a\r\nCookie: x", "/ü", "https://shop.test/", "/" + "a" * 255])
def test_a_malformed_value_is_refused(value):
    with pytest.raises(InvalidArgument, match=r"swarm\.update\.check: .*/login"):
        declare(value, ROUTED)


@pytest.mark.parametrize(("value", "labels"), [("on", {}), ("/login", ROUTED | {"swarm.http.protocol": "grpc"})])
def test_a_check_that_cannot_take_place_is_refused(value, labels):
    with pytest.raises(InvalidArgument, match=ANSWER_CHECK):
        declare(value, labels)


def test_the_booleans_of_yaml_mean_on_and_off():
    assert (declare("true", ROUTED), declare("false", {})) == ("on", "off")

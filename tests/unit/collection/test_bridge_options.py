"""An option of a bridge network that restricts access is never dropped with only a warning."""

import pytest

from swarm_client.compose.nodes import ComposeError

from .test_project_folders import project, translated  # noqa: F401


@pytest.mark.parametrize(
    ("option", "restricting", "harmless"),
    [
        ("enable_icc", False, True),
        ("enable_ip_masquerade", "false", "true"),
        ("host_binding_ipv4", "127.0.0.1", "0.0.0.0"),
    ],
)
def test_a_limit_that_an_overlay_network_lacks_is_refused(project, option, restricting, harmless):  # noqa: F811
    def translate(value):
        network = {"driver_opts": {f"com.docker.network.bridge.{option}": value}}
        return translated(project, "", networks={"default": network}).desired["networks"]["default"]

    assert translate(harmless)["driver_options"] == {}
    with pytest.raises(ComposeError, match=option):
        translate(restricting)

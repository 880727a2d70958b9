"""Translation of community.docker options to ours. tests/compat/test_community_docker.py tests whole tasks."""

from __future__ import annotations

import pytest
from ansible_collections.swarm.cluster.plugins.plugin_utils.community_docker import WORDS

FILES = {"/etc/app.env": b"# colours\nA=1\nB=2\n\n"}


def ours(module: str, **given: object) -> dict[str, object]:
    """The options that our module gets."""
    return WORDS[module](given, FILES.__getitem__)


@pytest.mark.parametrize(
    ("given", "wanted"),
    [
        ({"networks": ["a", {"name": "b", "options": {"x": "y"}}]},
         {"networks": [{"name": "a"}, {"name": "b", "driver_opts": {"x": "y"}}]}),
        ({"env": ["A=b", "C=d=e"]}, {"env": {"A": "b", "C": "d=e"}}),
        ({"env": {"A": "3"}, "env_files": ["/etc/app.env"]}, {"env": {"A": "3", "B": "2"}}),
        ({"secrets": [{"secret_id": "x", "secret_name": "key", "filename": "k", "mode": 0o400}]},
         {"secrets": [{"name": "key", "target": "k", "mode": "0400"}]}),
        ({"placement": {"constraints": ["a == b"], "preferences": [{"spread": "node.labels.rack"}]}},
         {"placement": {"constraints": ["a == b"], "spread": ["node.labels.rack"]}}),
        ({"mounts": [{"source": "/srv", "target": "/srv"}, {"source": "data", "target": "/data"}]},
         {"mounts": [{"source": "/srv", "target": "/srv", "type": "bind"}, {"source": "data", "target": "/data"}]}),
        ({"command": "sh -c 'a b'"}, {"command": ["sh", "-c", "a b"]}),
        ({"healthcheck": {"test": "a, b"}}, {"healthcheck": {"test": ["a, b"]}}),
        ({"replicas": -1, "resolve_image": False, "tls": False}, {"resolve_image": "never"}),
        ({"docker_host": "unix:///var/run/docker.sock"}, {}),
        ({"docker_host": "unix:///run/other.sock"}, {"socket": "/run/other.sock"}),
    ],
)  # fmt: skip
def test_services(given: dict[str, object], wanted: dict[str, object]) -> None:
    assert ours("swarm_service", name="web", **given) == {"name": "web", **wanted}


def test_our_own_options_pass_through() -> None:
    given = {
        "name": "web", "networks": [{"name": "a"}], "env": {"A": "b"}, "mounts": [{"target": "/t", "type": "tmpfs"}],
        "secrets": [{"name": "key", "mode": "0400"}], "placement": {"spread": ["node.labels.rack"]},
    }  # fmt: skip
    assert ours("swarm_service", **given) == given
    for module in WORDS:
        assert ours(module, name="x", state="absent") == {"name": "x", "state": "absent"}


def test_networks_secrets_and_stacks() -> None:
    asked = {
        "driver": "overlay",
        "scope": "swarm",
        "ipam_config": [{"subnet": "10.1.0.0/24", "iprange": "10.1.0.0/25"}],
    }
    assert ours("swarm_network", network_name="a", **asked) == {
        "name": "a", "driver": "overlay", "subnets": [{"subnet": "10.1.0.0/24", "ip_range": "10.1.0.0/25"}],
    }  # fmt: skip
    assert ours("swarm_secret", name="a", data="eA==", data_is_b64=True) == {"name": "a", "data_base64": "eA=="}
    assert ours("swarm_config", name="a", data_src="/etc/app.env", force=True).keys() == {"name", "data_base64"}
    assert ours("swarm_stack", name="a", detach=False, absent_retries=3) == {"name": "a", "wait": True}


@pytest.mark.parametrize(
    ("module", "given", "says"),
    [
        ("swarm_service", {"docker_host": "tcp://10.0.0.1:2376"}, "docker_host tcp://10.0.0.1:2376"),
        ("swarm_network", {"connected": ["web"]}, "docker network connect"),
        ("swarm_network", {"scope": "local"}, "scope.*overlay"),
    ],
)
def test_unsupported_options_are_rejected_with_advice(module: str, given: dict[str, object], says: str) -> None:
    with pytest.raises(ValueError, match=says):
        ours(module, name="a", **given)

"""How the leader chooses the hosts that send an image, and which hosts it trusts to identify an image."""

from __future__ import annotations

import pytest

from swarm_agent.images.references import ImageInfo
from swarm_agent.manager.image_sources import ImageSources, agreed

HOSTS = [f"host{number}" for number in range(12)]


def test_hosts_form_a_chain_in_which_each_sends_the_image_once() -> None:
    sources = ImageSources()
    sources.has("image", "host0")
    first = [sources.choose("image", host, HOSTS, ())[0] for host in HOSTS[1:]]
    assert first == HOSTS[:-1]


def test_a_host_that_finished_sending_the_image_is_chosen_again() -> None:
    sources = ImageSources()
    sources.has("image", "host0")
    sources.choose("image", "host1", HOSTS, ())
    sources.has("image", "host1")
    assert sources.choose("image", "host2", HOSTS, ())[0] == "host0"
    assert sources.choose("image", "host3", HOSTS, ())[0] == "host1"


def test_no_two_hosts_wait_for_each_other() -> None:
    sources = ImageSources()
    sources.has("image", "host0")
    for host in ("host1", "host2", "host3"):
        sources.choose("image", host, HOSTS, ())
    assert sources.choose("image", "host1", HOSTS, ("host0",)) == ["host0"]
    assert sources.choose("image", "host2", HOSTS, ("host1",)) == ["host0", "host1"]


def test_a_host_that_has_the_image_is_always_among_the_sources() -> None:
    sources = ImageSources()
    sources.has("image", "host0")
    for host in HOSTS[1:-1]:
        sources.choose("image", host, HOSTS, ())
    offered = sources.choose("image", "host11", HOSTS, ())
    assert offered[0] == "host10" and "host0" in offered and len(offered) <= 5


def test_dead_hosts_are_not_sources() -> None:
    sources = ImageSources()
    sources.has("image", "host0")
    assert not sources.known("image", ["host1"])
    assert sources.choose("image", "host2", ["host1", "host2"], ()) == []


def test_a_host_that_lost_the_image_gets_it_from_those_that_came_later() -> None:
    sources = ImageSources()
    sources.has("image", "host0")
    sources.has("image", "host1")
    assert sources.choose("image", "host0", HOSTS, ()) == ["host1"]


def test_losing_the_image_removes_a_source_but_not_a_host_that_is_fetching_it() -> None:
    sources = ImageSources()
    sources.has("image", "host0")
    sources.has("image", "host1")
    sources.choose("image", "host2", HOSTS, ())
    for host in ("host0", "host2"):
        sources.lost("image", host)
    assert sources.choose("image", "host3", HOSTS, ()) == ["host1", "host2"]


GOOD, EVIL = ImageInfo("sha256:good", created="1"), ImageInfo("sha256:evil", created="9")


@pytest.mark.parametrize(
    ("digest", "found", "image"),
    [
        ("sha256:good", {"worker1": GOOD}, "sha256:good"),  # an image id can be verified, so one worker is enough
        ("sha256:registry", {"worker1": EVIL}, ""),
        ("", {"worker1": EVIL}, ""),
        ("", {"worker1": EVIL, "manager1": GOOD}, "sha256:good"),
        ("sha256:registry", {"worker1": EVIL, "worker2": GOOD, "worker3": GOOD}, "sha256:good"),
        ("", {"manager1": GOOD, "manager2": ImageInfo("sha256:newer", created="2")}, "sha256:newer"),
        ("", {}, ""),
    ],
)
def test_a_single_worker_cannot_decide_which_image_a_name_means(
    digest: str, found: dict[str, ImageInfo], image: str
) -> None:
    assert agreed(digest, found, {"manager1", "manager2"}) == image

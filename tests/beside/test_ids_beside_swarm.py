"""Each id in an answer resolves as it does on a real Swarm of the same hosts, on a manager and on a worker."""

from __future__ import annotations

import json
import re
import time

import pytest

from swarm_client.api.client import Client
from tests.bench import systems
from tests.beside import id_walk
from tests.support.labkit import Host, Lab
from tests.support.waiting import eventually

pytestmark = [pytest.mark.lab(count=2), pytest.mark.timeout(900)]

IMAGE = "localhost:1/whoami"  # no lookup leaves the host
BY_BRIDGE = re.compile(r"\w+ (event network |/system/df\..*\.NetworkID)")
"""These places have the id of an overlay's bridge, which resolves but is not listed."""
SERVICES = (
    "--name web --mode global --network back --publish 8080:80 --secret key --config ini",
    "--name exporter --mode global --network host",
    "--name lone --mode global --mount source=data,target=/data",
)


def fill_and_walk(lab: Lab, system: systems.System) -> dict[str, set[frozenset[str]]]:
    docker = Host.docker if system is systems.OURS else Host.engine
    first, second = lab
    docker(first, f"swarm init --advertise-addr {first.address}")
    docker(second, f"swarm join --token {docker(first, 'swarm join-token -q worker').out} {first.address}:2377")
    begun = time.time()
    docker(first, "network create --driver overlay --attachable back")
    docker(first, "secret create key -", stdin="s3cret")
    docker(first, "config create ini -", stdin="blue")
    for service in SERVICES:
        docker(first, f"service create --detach --no-resolve-image {service} {IMAGE}")
    eventually(lambda: docker(first, "service ls --format {{.Replicas}}").lines == ["2/2"] * len(SERVICES), timeout=120)
    places = {}
    for host in lab:
        client = Client(host.socket(system.socket), retry_seconds=0)
        docker(host, "run --detach --name plain --network back alpine sleep 1d")
        # Tools that recreate a container send its network's id back.
        network_id = client.get("/containers/plain/json")["NetworkSettings"]["Networks"]["back"]["NetworkID"]
        networking = {"EndpointsConfig": {"back": {"NetworkID": network_id}}}
        twin = {"Image": "whoami", "HostConfig": {"NetworkMode": "back"}, "NetworkingConfig": networking}
        client.post("/containers/create", twin, name="twin")
        docker(host, "start twin")
        lines = docker(host, f"events --since {begun} --until {time.time()} --format '{{{{json .}}}}'").lines
        events = [json.loads(line) for line in lines]
        gone = {event["Actor"]["ID"] for event in events if event["Action"] == "destroy"}
        found = id_walk.walk(client, [event for event in events if event["Actor"]["ID"] not in gone])
        places |= {f"{host.name} {place}": ways for place, ways in found.items()}
    return places


def test_each_id_resolves_as_on_swarm(lab: Lab) -> None:
    for host in lab:
        host.engine("tag", "whoami", IMAGE)
    ours = fill_and_walk(lab, systems.OURS)
    systems.depart(lab)
    systems.switch(lab, systems.SWARM)
    real = fill_and_walk(lab, systems.SWARM)
    assert real["host2 /containers/json.NetworkSettings.Networks.back.NetworkID"] == {
        frozenset({"network", "listed network"})
    }
    for place in filter(BY_BRIDGE.match, real):
        real[place] = {way - {"listed network"} for way in real[place]}
    differences = list(id_walk.compare(real, ours))
    assert not differences, "\n".join(differences)

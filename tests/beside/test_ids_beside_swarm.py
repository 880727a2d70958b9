"""Each id in an answer resolves as it does on a real Swarm of the same hosts, on a manager and on a worker."""

from __future__ import annotations

import json
import time

import pytest

from swarm_client.api.client import Client
from tests.bench import systems
from tests.beside import id_walk
from tests.support.labkit import Host, Lab
from tests.support.waiting import eventually

pytestmark = [pytest.mark.lab(count=2), pytest.mark.timeout(900)]

SERVICES = (
    "--name web --mode global --network back --publish 8080:80 --secret key --config ini whoami",
    "--name exporter --mode global --network host alpine sleep 1d",
    "--name lone --mode global --mount source=data,target=/data alpine sleep 1d",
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
        docker(first, f"service create --detach --no-resolve-image {service}")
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
        events = docker(host, f"events --since {begun} --until {time.time()} --format '{{{{json .}}}}'").lines
        found = id_walk.walk(client, [json.loads(line) for line in events])
        places |= {f"{host.name} {place}": ways for place, ways in found.items()}
    return places


def test_each_id_resolves_as_on_swarm(lab: Lab) -> None:
    ours = fill_and_walk(lab, systems.OURS)
    systems.depart(lab)
    systems.switch(lab, systems.SWARM)
    real = fill_and_walk(lab, systems.SWARM)
    assert real["host2 /containers/json.NetworkSettings.Networks.back.NetworkID"] == {
        frozenset({"network", "listed network"})
    }
    differences = list(id_walk.compare(real, ours))
    assert not differences, "\n".join(differences)

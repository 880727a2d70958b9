"""Makes the most common docker-py calls against the engine at DOCKER_HOST."""

import time

import docker
from docker.types import ServiceMode, UpdateConfig

print(docker.__version__)
client = docker.from_env()


def soon(question):
    for _ in range(300):
        if answer := question():
            return answer
        time.sleep(0.1)
    raise SystemExit(f"not so after 30 s: {question.__code__.co_consts}")


assert client.ping()
assert client.info()["Swarm"]["ControlAvailable"]
assert "alpine:latest" in [tag for image in client.images.list() for tag in image.tags]
assert client.nodes.list(filters={"role": "manager"})

network = client.networks.create("dockerpy", driver="overlay", attachable=True)
volume = client.volumes.create("dockerpy")
mounts = {"dockerpy": {"bind": "/data", "mode": "rw"}}
assert client.containers.run("alpine", "echo hello", remove=True, network="dockerpy", volumes=mounts) == b"hello\n"
container = client.containers.run("alpine", "cat", detach=True, stdin_open=True, name="dockerpy", network="dockerpy")
assert client.containers.list(filters={"name": "dockerpy"}) == [container]
assert container.exec_run("sh -c 'echo out; exit 3'") == (3, b"out\n")
stream = container.attach_socket(params={"stdin": 1, "stream": 1})
stream._sock.sendall(b"typed\n")
stream.close()
soon(lambda: container.logs() == b"typed\n")
assert container.stats(stream=False)["id"] == container.id
container.remove(force=True)

secret = client.secrets.create(name="dockerpy", data=b"hidden")
config = client.configs.create(name="dockerpy", data=b"shown")
service = client.services.create(
    "redis:3.0.6",
    name="dockerpy",
    mode=ServiceMode("replicated", 2),
    networks=["dockerpy"],
    update_config=UpdateConfig(parallelism=0, monitor=1_000_000_000),
)
soon(lambda: len([task for task in service.tasks() if task["Status"]["State"] == "running"]) == 2)
service.reload()
assert service.update(image="redis:3.0.7")
soon(lambda: service.reload() or service.attrs.get("UpdateStatus", {}).get("State") == "completed")
service.remove()
secret.remove()
config.remove()
soon(lambda: not client.containers.list(filters={"label": "com.docker.swarm.service.name=dockerpy"}))


def removed():
    try:
        network.remove()
    except docker.errors.APIError as error:
        return error.status_code == 404
    return True


soon(removed)
volume.remove()

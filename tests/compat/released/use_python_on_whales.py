"""Makes the most common python-on-whales calls against the engine at DOCKER_HOST."""

import time
from importlib.metadata import version

from python_on_whales import docker
from python_on_whales.exceptions import DockerException

print(version("python-on-whales"))


def soon(question):
    for _ in range(300):
        if answer := question():
            return answer
        time.sleep(0.1)
    raise SystemExit("not so after 30 s")


assert docker.system.info().swarm.control_available
assert docker.node.list()[0].status.state == "ready"
assert docker.image.exists("alpine")
network = docker.network.create("whales", driver="overlay", attachable=True)
assert docker.run("alpine", ["echo", "hello"], remove=True, networks=["whales"]) == "hello"
container = docker.run("alpine", ["sleep", "1000"], detach=True, name="whales")
assert docker.execute("whales", ["echo", "inside"]) == "inside"
assert docker.container.list(filters=[("name", "whales")]) == [container]
docker.copy(__file__, ("whales", "/copied"))
assert docker.execute("whales", ["head", "-c", "3", "/copied"]) == '"""'
assert docker.logs(container) == ""
container.remove(force=True)

secret = docker.secret.create("whales", __file__)
service = docker.service.create("redis:3.0.6", None, network="whales", secrets=[{"source": "whales"}])
name = service.spec.name
assert [task.desired_state for task in docker.service.ps(name)] == ["running"]
docker.service.scale({name: 2})
assert len(docker.service.ps(name)) == 2
assert service in docker.service.list()
service.remove()
secret.remove()


def removed():
    try:
        network.remove()
    except DockerException as error:
        return "not found" in str(error)
    return True


soon(removed)

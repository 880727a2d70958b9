"""Makes the most common aiodocker calls against the engine at DOCKER_HOST."""

import asyncio

import aiodocker

TEMPLATE = {"ContainerSpec": {"Image": "redis:3.0.6"}}


async def soon(question):
    for _ in range(300):
        if answer := await question():
            return answer
        await asyncio.sleep(0.1)
    raise SystemExit(f"not so after 30 s: {question.__name__}")


async def containers(docker):
    config = {"Image": "alpine", "Cmd": ["cat"], "OpenStdin": True, "AttachStdin": True, "HostConfig": {}}
    container = await docker.containers.create_or_replace("aiodocker", config)
    events = docker.events.subscribe()
    await container.start()
    async with asyncio.timeout(30):
        while (event := await events.get())["Action"] != "start" or event["Actor"]["ID"] != container.id:
            pass
    async with container.attach(stdin=True, stdout=True, stderr=True) as stream:
        await stream.write_in(b"typed\n")
        assert (await stream.read_out()).data == b"typed\n"
    run = await container.exec(["cat"], stdin=True)
    async with run.start() as stream:
        await stream.write_in(b"more\n")
        assert (await stream.read_out()).data == b"more\n"
    assert [found.id for found in await docker.containers.list(filters={"name": ["aiodocker"]})] == [container.id]
    assert (await container.show())["State"]["Running"]
    assert await container.log(stdout=True) == ["typed\n"]
    await container.delete(force=True)


async def services(docker):
    options = {"mode": {"Replicated": {"Replicas": 2}}, "update_config": {"Parallelism": 0, "Monitor": 1_000_000_000}}
    made = await docker.services.create(TEMPLATE, name="aiodocker", **options)

    async def running():
        tasks = await docker.tasks.list(filters={"service": "aiodocker"})
        return [task for task in tasks if task["Status"]["State"] == "running"][1:]

    async def updated():
        service = await docker.services.inspect("aiodocker")
        return service.get("UpdateStatus", {}).get("State") == "completed"

    await soon(running)
    service = await docker.services.inspect(made["ID"])
    assert await docker.services.update(made["ID"], service["Version"]["Index"], image="redis:3.0.7")
    await soon(updated)
    assert isinstance(await docker.services.logs("aiodocker", stdout=True), list)
    assert await docker.services.delete("aiodocker")


async def main():
    async with aiodocker.Docker() as docker:
        assert (await docker.system.info())["Swarm"]["ControlAvailable"]
        assert "alpine:latest" in [tag for image in await docker.images.list() for tag in image["RepoTags"] or ()]
        assert (await docker.swarm.inspect())["JoinTokens"]["Worker"]
        assert (await docker.nodes.list())[0]["Status"]["State"] == "ready"
        await containers(docker)
        await services(docker)
        network = await docker.networks.create({"Name": "aiodocker", "Driver": "overlay"})
        assert (await network.show())["Scope"] == "swarm"
        assert await network.delete()
        secret = await docker.secrets.create(name="aiodocker", data="hidden")
        assert await docker.secrets.delete(secret["ID"])


print(aiodocker.__version__)
asyncio.run(main())

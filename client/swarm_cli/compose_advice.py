"""For each verb of Compose or Docker that `swarm` lacks: what to type instead."""

_STOP = "`swarm stop SERVICE` stops the service's tasks, and `swarm start SERVICE` starts new ones"
ADVICE = {
    "attach": "`swarm logs -f` follows a service, and `swarm exec SERVICE sh` opens a shell",
    "build": (
        "`swarm deploy` builds what has changed, and `swarm deploy --build` builds all images. To build first, run "
        "`docker compose build`, and then `swarm deploy --no-build`"
    ),
    "commit": "describe the image in a Dockerfile, and deploy",
    "compose": "omit the word `compose`, as in `swarm up`",
    "convert": "use `swarm config`",
    "create": "`swarm deploy` creates and starts services; a service with `scale: 0` does not start",
    "events": "use `swarm docker events`",
    "export": "`swarm cp` copies a task's files, and `swarm volume export` copies a volume",
    "help": "put --help after a command, as in `swarm deploy --help`, or use `swarm --help`",
    "images": "`swarm ps` shows each task's image, and `swarm image ls` lists the images on the hosts",
    "inspect": "use `swarm explain NAME`, or `swarm docker inspect NAME`",
    "kill": (
        "`swarm stop SERVICE` stops the service's tasks, `swarm restart SERVICE` replaces them, and "
        "`swarm exec SERVICE kill -HUP 1` sends a signal to one task"
    ),
    "network": "put `swarm docker` in front, as in `swarm docker network ls`",
    "node": "use `swarm host ls`, or put `swarm docker` in front, as in `swarm docker node ls`",
    "pause": _STOP,
    "port": "`swarm ps` shows the ports, and `swarm forward` reaches a port that is not published",
    "pull": "`swarm deploy --pull` uses the newest image of each tag",
    "push": (
        "a deployment sends its images to the hosts without a registry; to push to a registry, "
        "run `docker compose push`"
    ),
    "rm": "`swarm down SERVICE` removes a service, and `swarm volume rm VOLUME` deletes data",
    "service": "use `swarm ps`, or put `swarm docker` in front, as in `swarm docker service ls`",
    "stack": "use `swarm ls`, or put `swarm docker` in front, as in `swarm docker stack ls`",
    "unpause": _STOP,
    "version": "use `swarm --version`",
    "volumes": "use `swarm volume ls`",
    "wait": "`swarm deploy` waits for services and jobs, and `swarm run` waits for a command",
    "watch": "run `swarm deploy` after a change",
}

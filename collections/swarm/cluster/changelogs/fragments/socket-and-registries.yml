---
minor_changes:
  - agent - a task, or a container that is created through the agent, gets the agent's socket when it mounts
    ``/var/run/docker.sock`` or ``/run/docker.sock``. So Traefik and Prometheus see the cluster. The label
    ``swarm.task.socket=engine`` gives the plain engine.
  - agent - templates have Go's ``js``, ``break``, ``continue``, ``define``, ``template`` and ``block``.
bugfixes:
  - agent - the registry gets the client's credentials when a tag is resolved. A local copy stands in only if it was
    built on the cluster or the registry is unreachable, and a warning says when it may be outdated.
  - agent - a host pulls an image from the registry when its transfer from another host fails.
  - agent - a host gets only images of its own architecture from other hosts.
  - agent - a pull that waits for one of the engine's download slots is not cancelled.
  - agent - ``docker service logs`` keeps lines above 16 KiB whole.
  - agent - ``printf`` in templates follows Go in its verbs and flags. Comparing a text with a number, as in
    ``eq .Task.Slot 1``, is an error as in Swarm; write ``eq .Task.Slot "1"``.
  - agent - a memory reservation only affects scheduling, as in Swarm. The engine cannot refuse it.
  - agent - secrets and configs with an executable mode run where ``/run`` is mounted ``noexec``. They get the
    container's SELinux label and the owner shift of ``userns-remap``.
  - agent - disk figures and the space check of image transfers use the disk of the engine's ``data-root``.

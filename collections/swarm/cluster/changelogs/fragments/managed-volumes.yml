---
minor_changes:
  - The label ``swarm.volumes=managed`` keeps a service's tasks with their volumes. ``swarmctl volume move`` and a drain
    move both to another host.
  - A task with a named volume that is not managed prefers the host that has its data. ``docker service create`` and
    ``swarmctl explain`` warn when it would leave the data behind.

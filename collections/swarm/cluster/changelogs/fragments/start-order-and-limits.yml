---
minor_changes:
  - >-
    agent - The service label ``swarm.task.depends_on`` makes tasks wait until other services are running, healthy or
    completed.
  - >-
    agent - Every count and size in a request has a limit, for example 100,000 tasks. ``swarmctl limits`` changes the
    limits of tasks and objects. Stored objects above a limit keep working.
  - >-
    agent - ``swarmctl --version`` prints the version. ``swarmctl status`` and the web page show each agent's version and
    the feature level.
bugfixes:
  - >-
    agent - A ``start-first`` update replaces a task stop-first if the old task holds the only free host-mode port or
    replica place. The update's message says so.
  - agent - A service with ``--restart-max-attempts`` keeps no more dead containers than the task history limit.
  - agent - The web page says that the restart policy allows no further attempt only if that is so.
  - agent - ``swarmctl status`` leaves out image digests, and messages use the singular for one thing.

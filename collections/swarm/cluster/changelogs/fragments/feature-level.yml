---
major_changes:
  - agent - the cluster has a feature level, which rises when all nodes run a newer agent. A feature above the level is
    refused with the names of the hosts to upgrade. An agent below the level is refused, so a host cannot go back to 0.4 or
    earlier after the last host has been upgraded.
minor_changes:
  - agent - ``docker node inspect`` shows the agent's version as the engine label ``swarm.agent.version``.
  - agent - ``state.json`` has a format version.
bugfixes:
  - agent - the metrics ``swarm_raft_leads``, ``swarm_tasks`` and ``swarm_store_objects`` are served again.
  - agent - an older leader erased page tokens. They are now refused until all nodes know them.
  - agent - a message that a node did not know ended its session.
  - agent - a cloned host took the session of its original and ended its tasks. The clone is now refused and says what to do.
  - agent - ``docker swarm leave`` left the containers of tasks on a manager that could not open its log.

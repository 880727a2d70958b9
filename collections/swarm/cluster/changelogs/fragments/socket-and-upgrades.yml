---
minor_changes:
  - agent - the unit ``swarm-agent.socket`` holds the API socket. Containers that mount it keep it through restarts and
    upgrades, and requests wait meanwhile. A request starts a stopped agent; stop the socket unit too to prevent that.
  - agent - ``swarm-agent --check`` checks the settings file, and every invalid value gets an error that names it.
  - swarm_agent - the new version checks the settings before the running agent is touched.
  - swarm_agent - an agent below the cluster's feature level is refused.
  - swarm_agent - needrestart is told to leave the agent running, because a restart locks a manager with autolock.
bugfixes:
  - swarm_agent - a manager with autolock is unlocked after its restart. The key comes from the running cluster, or from
    the option ``unlock_key`` (the variable ``swarm_unlock_key``). Without a key, the manager is not restarted.
  - swarm_agent - the agent's sandbox allows a data root below ``/home``, and the settings ``state_dir`` and ``run_dir``.

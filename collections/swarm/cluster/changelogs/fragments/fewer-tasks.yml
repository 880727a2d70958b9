---
minor_changes:
  - site.yml - runs 4 tasks instead of 17 on each host that needs no change.
  - swarm_agent - the option ``context`` creates the docker CLI's context for the cluster.
  - membership_plan - the option ``settings`` adds the list of hosts whose node has to change.
removed_features:
  - The variable ``swarm_certificates_state_dir`` was removed. It did not change the folder that the agent uses,
    ``/var/lib/swarm-agent``.

---
minor_changes:
  - agent - tasks query their host's DNS server directly. 127.0.0.11 still works and is the second server in their
    ``resolv.conf``. Tasks no longer resolve containers that joined a cluster network through the plain engine.
  - agent - tasks without cluster networks start and stop without waiting for other hosts.
  - agent - the leader places the tasks of very large services about twice as fast.
  - agent - a host's own traffic no longer passes firewall rules for each other host and each network.
bugfixes:
  - agent - the hostname of a task did not resolve on other hosts until the task was healthy.
security_fixes:
  - agent - a container could exhaust the agent's memory by making its own ``resolv.conf`` very large.

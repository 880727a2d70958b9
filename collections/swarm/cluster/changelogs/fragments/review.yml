---
minor_changes:
  - agent - needs less CPU time when idle, for each task, and for writes of several clients.
  - agent - the task states C(preparing) and C(starting) can reach the managers up to 0.5 s later.
security_fixes:
  - agent - a compromised host could add its address to a service's DNS name through a hostname or a container alias.
    Names of services and tasks now take precedence over these names.
  - agent - a gossip packet with a very old sequence number could make the agent allocate gigabytes.
  - agent - after autolock was turned on, a key that had been on disk unencrypted could stay in use or on disk.
bugfixes:
  - swarm_netcheck - a packet with IP options and a short UDP header ended the check with a traceback.
  - agent - a TCP segment outside the window could reset a connection to a published port. The agent now sets
    C(net.netfilter.nf_conntrack_tcp_be_liberal=1).
  - agent - a manager that was killed between a write and its sync could later acknowledge the unsynced entry.
  - agent - an idle host sent new endpoints to the other hosts 0.2 s late.
  - agent - a superscript digit in a network's MTU option stopped updates of the data plane.
  - agent - a DNS query for a name of more than 255 bytes logged a traceback. It now gets FORMERR.
  - agent - two simultaneous snapshot requests for one manager left a file open.
  - agent - a repair of the data plane was not logged or counted as one when tasks changed at the same moment.
  - swarm_service, swarm_stack - a new digest under the same tag was ignored.
  - swarm_stack - overrides lost C(environment) and C(labels) when the files mixed lists and mappings. Nested defaults
    of variables and options of a tmpfs work now.
  - swarm_stack - as in Docker, relative paths start at the first file's folder, and all replicas of a job run at once.
  - agent - a control loop stopped retrying a service after about 34 minutes of failures.
  - agent - the address of a removed container stayed reserved if the cluster had no leader at that moment.
  - agent - an unknown container was never removed if the engine refused its first inspection.
  - agent - C(docker run --network db) could use a local network whose id starts with C(db).
  - agent - the template functions C(slice) with one bound and C(print) with numbers now behave as in Go.
  - web page - the compose file of a service declares its volumes and escapes dollar signs.
  - web page - a token could work for up to a second after it expired.
  - web page - logs of several tasks are sorted by time, and a hidden tab no longer collects lines without limit.

---
security_fixes:
  - agent - a hostile node can no longer block changes to the data plane of other hosts, or make them forget UDP flows,
    by announcing a task that has ports but no address.
  - agent - a hostile member could break the SRV answers of a service that has a task on it, with a port above 65535.

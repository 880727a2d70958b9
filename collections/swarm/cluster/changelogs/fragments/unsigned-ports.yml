---
security_fixes:
  - agent - a hostile node can no longer block changes to the data plane of other hosts, or make them forget UDP flows,
    by announcing a task that has ports but no address.

---
bugfixes:
  - A host that joins waits up to a minute while the managers elect a leader, and no longer fails at once.
    An election is likely while the second manager of a cluster starts.
  - With IPVS, the agent no longer reports each minute that another program changed the data plane.

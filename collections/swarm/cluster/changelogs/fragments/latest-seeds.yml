---
bugfixes:
  - agent - a host whose data plane starts late contacts the hosts that the leader named last, not those that it named first.

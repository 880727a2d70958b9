---
bugfixes:
  - agent - a host whose data plane starts late uses the leader's latest list of hosts to contact, not the first list.

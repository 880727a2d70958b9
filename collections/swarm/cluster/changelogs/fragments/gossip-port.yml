---
bugfixes:
  - agent - with a ``gossip_port`` other than 7946, the leader still told nodes to join the gossip at port 7946.

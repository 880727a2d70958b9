---
bugfixes:
  - agent - with another ``gossip_port`` than 7946, the leader still told nodes to join the gossip at port 7946.

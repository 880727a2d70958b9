---
bugfixes:
  - agent - with IPVS, a connection could be refused at the moment when the last old task of a service was replaced.
  - agent - with IPVS, a host got no answer when it pinged a VIP itself.

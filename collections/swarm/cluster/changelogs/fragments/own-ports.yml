---
bugfixes:
  - agent - a service could publish the gossip port or a manager's port if it was not the default one.

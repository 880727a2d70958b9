---
minor_changes:
  - agent - between containerd image stores, an image keeps its id and only missing layers are transferred.
bugfixes:
  - agent - an image transfer failed when it took longer than two to three minutes.
  - agent - a source that sent a malformed answer, or none, kept a host from getting an image from other sources.
  - agent - an image transfer failed when the host needed the same image under a second name at the same time.
  - agent - an unused image stayed on a host forever if it had arrived under two names.

---
bugfixes:
  - A task with a healthcheck is no longer stopped as unhealthy because its container was paused.

---
minor_changes:
  - swarmctl - ``swarmctl top`` shows the cluster live in a terminal, including problems and their causes.

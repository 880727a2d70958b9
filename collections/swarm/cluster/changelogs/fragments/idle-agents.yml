---
minor_changes:
  - agent - an idle worker's agent needs a sixth less memory. The idle leader of three managers needs half the CPU time.
  - agent - managers write a snapshot of the cluster's state when the log has 8 MiB and is larger than the last snapshot,
    not at 64 MiB. This bounds the memory of small clusters.
bugfixes:
  - agent - the memory of each host grew as services were created and removed.

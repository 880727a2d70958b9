---
minor_changes:
  - agent - the audit log needs less CPU time, so a manager handles more changes per second. Lines reach the
    journal in batches, after 20 ms at the latest. Warnings and errors do not wait.

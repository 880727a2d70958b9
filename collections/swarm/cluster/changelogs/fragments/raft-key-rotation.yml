---
bugfixes:
  - agent - a manager with a slow disk could keep a snapshot under the old key when it rotated its raft keys. It then
    could not start again.

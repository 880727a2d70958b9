---
minor_changes:
  - agent - image transfers between hosts need about half the CPU time.
bugfixes:
  - agent - when an engine refuses an image from another host, the task's error shows the engine's reason instead of
    "Broken pipe".

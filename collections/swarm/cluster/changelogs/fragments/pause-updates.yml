---
minor_changes:
  - agent - ``swarmctl update pause SERVICE`` pauses a service's update, and ``swarmctl update continue SERVICE``
    resumes it.

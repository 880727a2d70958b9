---
bugfixes:
  - agent - healthy managers no longer count as unreachable for a moment once per second. ``docker node ls`` could show
    them as ``Unreachable``, and ``docker node demote`` could be refused with a false loss of quorum.

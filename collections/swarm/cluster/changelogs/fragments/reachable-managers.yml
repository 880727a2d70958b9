---
bugfixes:
  - agent - the leader no longer counts healthy managers as unreachable. ``docker node ls`` could briefly show
    them as ``Unreachable``, and ``docker node demote`` could be refused with a false loss of quorum.

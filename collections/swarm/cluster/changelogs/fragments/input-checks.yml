---
security_fixes:
  - agent - a crafted image could make a host that received it from another host write a file outside its image cache.
    The agent now accepts only SHA-256 digests as names of layers.
  - agent - clients without a certificate could hold more image transfer threads than the limit on connections allows.
bugfixes:
  - agent - a log stream ends when its client disconnects, even if its queue is full.
  - agent - the filter ``until`` of ``docker network prune`` accepts durations such as ``1.5h`` and ``500ms``.
  - agent - an invalid escape in a template no longer causes an internal error.

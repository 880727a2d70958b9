---
major_changes:
  - agent - a host that lacks the image of a task gets it from another host of the cluster. Images that were built on a
    manager need no registry.
minor_changes:
  - swarm_image - new module that copies an image to hosts before a service needs it.
  - swarm_service, swarm_stack - the modules pin a service to its image's digest, as the docker CLI does. The new
    option O(resolve_image) controls when they resolve the digest.

---
minor_changes:
  - swarm_service, swarm_stack, swarm_import - the new options O(registry_auth) and O(with_registry_auth) send registry
    credentials. C(services.yml) and C(adopt.yml) take them from C(swarm_registry_auth) and C(swarm_with_registry_auth).
bugfixes:
  - swarm_service, swarm_stack - the modules warn if they cannot resolve an image, or if a local copy stands in for the
    registry's. A service that they pin runs only on the platforms of its image.

---
major_changes:
  - The new command C(swarm deploy) builds and deploys a project that was written for C(docker compose up). The module
    swarm_stack does the same with O(mode=compose).
minor_changes:
  - swarm_service, swarm_stack, swarm_import - the new options O(registry_auth) and O(with_registry_auth) send registry
    credentials. C(services.yml) and C(adopt.yml) take them from C(swarm_registry_auth) and C(swarm_with_registry_auth).
  - swarm_stack - files may use C(extends), C(include), C(!reset), C(!override), a port with an address, and keys such as
    C(mem_limit) and C(cpus). Errors name the file, the line and the key. A key without an effect gives a warning.
bugfixes:
  - swarm_service, swarm_stack - the modules warn if they cannot resolve an image, or if a local copy stands in for the
    registry's. A service that they pin runs only on the platforms of its image.
  - swarm_service, swarm_stack - a service with several secrets or configs no longer reports a change on every run.
  - swarm_stack - files are read as YAML 1.2, so an unquoted C(25:25) publishes port 25. Override files merge as in Docker,
    and env files may have a byte order mark or C(export).
  - swarm_stack - a variable gets the type of its field. A volume whose C(external) came from a variable with the value
    C(false) counted as external. Such a service now mounts C(STACK_NAME) instead of C(NAME); set the volume's C(name) to
    keep its data.
  - swarm_stack - the module honors a port's C(host_ip) and a reservation of GPUs.

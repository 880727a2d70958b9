major_changes:
  - agent - the label ``swarm.http.host`` serves a service by HTTPS on all routers. Certificates come by ACME, from a local
    CA or from secrets, and all routers share them.
minor_changes:
  - swarmctl - ``route ls`` shows each name with its tasks and certificate, and why it does not work. ``route renew``,
    ``route ca`` and ``route set`` renew a certificate, print the local CA's root and change the routers' settings.
  - agent - new or changed labels below ``swarm.http.`` on services, nodes and the cluster are checked, and unknown ones are
    refused.

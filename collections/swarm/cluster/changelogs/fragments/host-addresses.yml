---
minor_changes:
  - >-
    Automatic subnets avoid the routes, DNS servers and local Docker networks of all hosts. In the default pool they
    start at ``10.57.0.0``. Existing networks keep their subnets.
  - Preflight, ``docker swarm join`` and ``swarmctl status`` report cluster networks that overlap a host's own.
  - Preflight refuses new hosts that run Kubernetes' kube-proxy, and hosts where port 7953 is in use on all addresses.
  - DNS queries of containers wait for their answer while the agent restarts.
security_fixes:
  - Containers that are only on ``--internal`` networks resolve no outside names.
bugfixes:
  - The managers refuse a subnet that covers a host's address, gateway or DNS server.
  - Tasks of a removed stack keep their network during their grace period.
  - On a small network, tasks leave addresses for their hosts, so the tasks that fit start at once.
  - The engine's option ``dns`` applies to tasks on overlay networks.
  - "``docker network inspect`` shows ``lb-NET`` only while the host has containers on the network, as Swarm does."
  - "``docker network create --ipv4=false`` fails with Swarm's error."
  - swarm_engine - wait for apt's list lock, and show the error of a failed package index update.

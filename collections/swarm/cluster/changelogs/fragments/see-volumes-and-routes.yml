---
minor_changes:
  - The web page lists routes and managed volumes, and draws each routed service's requests, errors and latency.
  - The web page, ``swarmctl top`` and ``swarmctl status`` report failed or overdue backups, routes that do not work, and
    data that a task has left behind.
  - The metrics, alert rules and dashboard cover volumes, backups, routes, requests and the expiry of certificates.

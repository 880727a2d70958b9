---
minor_changes:
  - agent - serves Docker Swarm's metrics under the same names, and the engine's metrics. Existing dashboards work.
  - The folder ``monitoring`` has alert rules for Prometheus and a dashboard for Grafana.

---
minor_changes:
  - agent - serves Docker Swarm's metrics under the same names, and the engine's metrics. Existing dashboards work.
  - The folder ``monitoring`` has alert rules for Prometheus and a dashboard for Grafana.
removed_features:
  - agent - the metrics ``swarm_raft_leads``, ``swarm_tasks`` and ``swarm_store_objects`` were removed. Use
    ``swarm_manager_leader``, ``swarm_manager_tasks_total``, and ``swarm_manager_services_total`` and the like.

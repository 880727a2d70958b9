# Alert rules for Prometheus. The scrape job is called `swarm`; docs/guide/monitoring.md shows it.
groups:
  - name: swarm
    rules:
      - alert: SwarmHasNoLeader
        expr: (max(swarm_raft_has_leader) or vector(0)) == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: The cluster has no leader
          description: >-
            Services keep running, but failed tasks are not replaced and nothing can be changed. Check that most managers
            run and reach each other on port 2377/tcp.

      - alert: SwarmHostDown
        expr: max(swarm_manager_nodes{state="down"}) > 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "Hosts that are down: {{ $value }}"
          description: Their tasks run elsewhere. `docker node ls` lists the hosts. `swarmctl explain NODE` says why.

      - alert: SwarmManagerUnreachable
        expr: swarm_raft_members_active < sum without (kind) (swarm_raft_members)
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Reachable managers, including the leader: {{ $value }}"
          description: The cluster needs more than half of its managers. `docker node ls` shows which one is unreachable.

      - alert: SwarmHostNotConnected
        expr: swarm_session_connected == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has no connection to the leader"
          description: The host gets no new tasks. Check that it reaches the managers on port 2377/tcp.

      - alert: SwarmAgentNotScraped
        expr: up{job="swarm"} == 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: The agent on {{ $labels.instance }} does not answer Prometheus
          description: On that host, run `systemctl status swarm-agent`.

      - alert: SwarmTasksPending
        expr: max(swarm_manager_tasks_total{state="pending"}) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Tasks that wait for a suitable host: {{ $value }}"
          description: "`swarmctl explain SERVICE` says what they need."

      - alert: SwarmTasksKeepFailing
        expr: sum(increase(swarm_task_failures_total[10m])) > 3
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: Tasks have been failing for 20 minutes
          description: "`docker service ls` shows services with too few tasks. `swarmctl explain SERVICE` says why."

      - alert: SwarmWritesSlow
        expr: histogram_quantile(0.99, sum by (le) (rate(swarm_raft_transaction_latency_seconds_bucket[10m]))) > 0.5
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: 1 % of the cluster's changes take longer than {{ $value | humanizeDuration }}
          description: The managers' disks or the network between the managers are slow or overloaded.

      - alert: SwarmGossipWithoutUdp
        expr: rate(swarm_gossip_probes_tcp_only_total[10m]) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} reaches some hosts only over TCP"
          description: Open port 7946/udp between all hosts.

      - alert: SwarmNetworkIncomplete
        expr: swarm_network_failures > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Network changes that {{ $labels.instance }} cannot apply: {{ $value }}"
          description: Some tasks there may not be reachable. `journalctl -u swarm-agent` on that host has the errors.

# Input for `promtool test rules`. Each alert in monitoring/alerts.yml must fire on a fault, and none on a healthy
# cluster.
rule_files: [../../../monitoring/alerts.yml]
evaluation_interval: 1m
tests:
  - name: a healthy cluster that deploys, and loses a task now and then
    interval: 1m
    input_series:
      - {series: 'up{job="swarm", instance="host1"}', values: 1x60}
      - {series: 'swarm_raft_has_leader{instance="host1"}', values: 1x60}
      - {series: 'swarm_raft_has_leader{instance="host2"}', values: 0 0 1x58}
      - {series: 'swarm_raft_members_active{instance="host1"}', values: 3x60}
      - {series: 'swarm_raft_members{instance="host1", kind="voter"}', values: 3x60}
      - {series: 'swarm_raft_members{instance="host1", kind="learner"}', values: 0x60}
      - {series: 'swarm_manager_nodes{instance="host1", state="down"}', values: 0x60}
      - {series: 'swarm_manager_nodes{instance="host1", state="ready"}', values: 3x60}
      - {series: 'swarm_session_connected{instance="host1"}', values: 1x30 0 0 1x28}
      - {series: 'swarm_manager_tasks_total{instance="host1", state="pending"}', values: 0x20 5 2 1 0x37}
      - {series: 'swarm_manager_tasks_total{instance="host1", state="failed"}', values: 4x60}
      - {series: 'swarm_task_failures_total{instance="host1"}', values: 0x20 1x20 2x20}
      - {series: 'swarm_raft_transaction_latency_seconds_bucket{instance="host1", le="0.05"}', values: 0+100x60}
      - {series: 'swarm_raft_transaction_latency_seconds_bucket{instance="host1", le="+Inf"}', values: 0+100x60}
      - {series: 'swarm_gossip_probes_tcp_only_total{instance="host1"}', values: 2x60}
      - {series: 'swarm_network_failures{instance="host1"}', values: 0x40 1 0x19}
    promql_expr_test:
      - {expr: 'count by (alertname) (ALERTS{alertstate="firing"})', eval_time: 30m}
      - {expr: 'count by (alertname) (ALERTS{alertstate="firing"})', eval_time: 59m}

  - name: everything is wrong
    interval: 1m
    input_series:
      - {series: 'up{job="swarm", instance="host1"}', values: 0x60}
      - {series: 'swarm_raft_has_leader{instance="host1"}', values: 0x60}
      - {series: 'swarm_raft_members_active{instance="host1"}', values: 2x60}
      - {series: 'swarm_raft_members{instance="host1", kind="voter"}', values: 2x60}
      - {series: 'swarm_raft_members{instance="host1", kind="learner"}', values: 1x60}
      - {series: 'swarm_manager_nodes{instance="host1", state="down"}', values: 1x60}
      - {series: 'swarm_session_connected{instance="host1"}', values: 0x60}
      - {series: 'swarm_manager_tasks_total{instance="host1", state="pending"}', values: 1x60}
      - {series: 'swarm_task_failures_total{instance="host1"}', values: 0+1x60}
      - {series: 'swarm_raft_transaction_latency_seconds_bucket{instance="host1", le="0.5"}', values: 0+90x60}
      - {series: 'swarm_raft_transaction_latency_seconds_bucket{instance="host1", le="1"}', values: 0+100x60}
      - {series: 'swarm_raft_transaction_latency_seconds_bucket{instance="host1", le="+Inf"}', values: 0+100x60}
      - {series: 'swarm_gossip_probes_tcp_only_total{instance="host1"}', values: 0+1x60}
      - {series: 'swarm_network_failures{instance="host1"}', values: 1x60}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 45m
        exp_samples:
          - {labels: '{alertname="SwarmHasNoLeader"}', value: 1}
          - {labels: '{alertname="SwarmHostDown"}', value: 1}
          - {labels: '{alertname="SwarmManagerUnreachable"}', value: 1}
          - {labels: '{alertname="SwarmHostNotConnected"}', value: 1}
          - {labels: '{alertname="SwarmAgentNotScraped"}', value: 1}
          - {labels: '{alertname="SwarmTasksPending"}', value: 1}
          - {labels: '{alertname="SwarmTasksKeepFailing"}', value: 1}
          - {labels: '{alertname="SwarmWritesSlow"}', value: 1}
          - {labels: '{alertname="SwarmGossipWithoutUdp"}', value: 1}
          - {labels: '{alertname="SwarmNetworkIncomplete"}', value: 1}

  - name: all managers are gone, so there is no metric of a leader
    interval: 1m
    input_series:
      - {series: 'up{job="swarm", instance="host3"}', values: 1x10}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 5m
        exp_samples:
          - {labels: 'ALERTS{alertname="SwarmHasNoLeader", alertstate="firing", severity="critical"}', value: 1}

# Input for `promtool test rules`. Two managers report the same facts, and each lasting fault must give one alert.
rule_files: [../../../monitoring/alerts.yml]
evaluation_interval: 1m
tests:
  - interval: 1m
    input_series:
      - {series: 'swarm_raft_has_leader{instance="host1"}', values: 1x20}
      - {series: 'swarm_node_disk_short{instance="host1", host="host3"}', values: 1x20}
      - {series: 'swarm_node_disk_short{instance="host2", host="host3"}', values: 1x20}
      - {series: 'swarm_node_disk_short{instance="host1", host="host2"}', values: 0x17 1 1 1}
      - {series: 'swarm_service_images_missing{instance="host1", service="web"}', values: 1x20}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 20m
        exp_samples:
          - {labels: 'ALERTS{alertname="SwarmDiskShort", alertstate="firing", host="host3", severity="warning"}', value: 1}
          - {labels: 'ALERTS{alertname="SwarmImageMissing", alertstate="firing", service="web", severity="critical"}', value: 1}

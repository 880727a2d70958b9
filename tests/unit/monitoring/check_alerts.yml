# Input for `promtool test rules`. Two managers report the same facts, and each lasting fault must give one alert.
rule_files: [../../../monitoring/alerts.yml]
evaluation_interval: 1m
tests:
  - interval: 1m
    input_series:
      - {series: 'swarm_raft_has_leader{instance="host1"}', values: 1x10}
      - {series: 'swarm_node_check_failed{instance="host1", host="host3", check="engine"}', values: 1x10}
      - {series: 'swarm_node_check_failed{instance="host2", host="host3", check="engine"}', values: 1x10}
      - {series: 'swarm_node_check_failed{instance="host1", host="host2", check="clock"}', values: 1x10}
      - {series: 'swarm_service_stalled{instance="host1", service="web"}', values: 1x10}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 10m
        exp_samples:
          - labels: 'ALERTS{alertname="SwarmHostCheckFailed", alertstate="firing", check="engine", host="host3", severity="critical"}'
            value: 1
          - labels: 'ALERTS{alertname="SwarmHostCheckWarns", alertstate="firing", check="clock", host="host2", severity="warning"}'
            value: 1
          - {labels: 'ALERTS{alertname="SwarmServiceStalled", alertstate="firing", service="web", severity="warning"}', value: 1}

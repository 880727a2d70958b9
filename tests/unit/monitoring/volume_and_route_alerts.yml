# Input for `promtool test rules`: the alerts about volumes and routes. Two managers report the same facts, and each fault
# must give one alert.
rule_files: [../../../monitoring/alerts.yml]
evaluation_interval: 1m
tests:
  - name: a host restarts, a backup succeeds at its second attempt, a name is new, and certificates are renewed in time
    interval: 1m
    input_series:
      - {series: 'swarm_raft_has_leader{instance="host1"}', values: 1x60}
      - {series: 'swarm_volume_problem{instance="host1", volume="db"}', values: 0x20 1 1 1 0x36}
      - {series: 'swarm_volume_backup_failed{instance="host1", volume="db"}', values: 0x20 1 1 0x37}
      - {series: 'swarm_volume_backup_overdue{instance="host1", volume="db"}', values: 0x60}
      - {series: 'swarm_volume_offsite_problem{instance="host1", volume="db"}', values: 0x20 1x10 0x28}
      - {series: 'swarm_router_up{instance="host1"}', values: 1x20 0 1x38}
      - {series: 'swarm_route_ready{instance="host1", name="shop.example.com", service="shop"}', values: 0x5 1x54}
      - {series: 'swarm_certificate_days_left{instance="host1", name="shop.example.com"}', values: 20x60}
      - {series: 'swarm_certificate_lifetime_days{instance="host1", name="shop.example.com"}', values: 90x60}
      - {series: 'swarm_certificate_days_left{instance="host1", name="short.example.com"}', values: 2x60}
      - {series: 'swarm_certificate_lifetime_days{instance="host1", name="short.example.com"}', values: 6x60}
      - {series: 'swarm_http_requests_total{instance="host1", service="shop", code="2xx"}', values: 0+600x60}
      - {series: 'swarm_http_requests_total{instance="host1", service="shop", code="4xx"}', values: 0+600x60}
      - {series: 'swarm_http_requests_total{instance="host1", service="shop", code="5xx"}', values: 0+6x60}
      - {series: 'swarm_http_requests_total{instance="host1", service="idle", code="5xx"}', values: 3x60}
      - {series: 'swarm_http_response_seconds_bucket{instance="host1", service="shop", le="1"}', values: 0+99x60}
      - {series: 'swarm_http_response_seconds_bucket{instance="host1", service="shop", le="10"}', values: 0+100x60}
      - {series: 'swarm_http_response_seconds_bucket{instance="host1", service="shop", le="+Inf"}', values: 0+100x60}
    promql_expr_test:
      - {expr: 'count_over_time(ALERTS{alertstate="firing"}[1h])', eval_time: 59m}

  - name: volumes in trouble
    interval: 1m
    input_series:
      - {series: 'swarm_volume_problem{instance="host1", volume="db"}', values: 1x10}
      - {series: 'swarm_volume_problem{instance="host2", volume="db"}', values: 1x10}
      - {series: 'swarm_volume_backup_failed{instance="host1", volume="db"}', values: 1x10}
      - {series: 'swarm_volume_backup_failed{instance="host2", volume="db"}', values: 1x10}
      - {series: 'swarm_volume_backup_failed{instance="host1", volume="files"}', values: 0x10}
      - {series: 'swarm_volume_backup_overdue{instance="host1", volume="files"}', values: 1x10}
      - {series: 'swarm_volume_proof_failed{instance="host1", volume="db"}', values: 1x10}
      - {series: 'swarm_volume_proof_failed{instance="host2", volume="db"}', values: 1x10}
      - {series: 'swarm_volume_proof_overdue{instance="host1", volume="files"}', values: 1x10}
      - {series: 'swarm_volume_offsite_problem{instance="host1", volume="db"}', values: 1x20}
      - {series: 'swarm_volume_offsite_problem{instance="host1", volume="files"}', values: 1x20}
      - {series: 'swarm_volume_left_behind{instance="host1", service="cache", volume="keys", host="host3"}', values: 1x10}
    promql_expr_test:
      - expr: count by (alertname, volume) (ALERTS{alertstate="firing", volume!=""})
        eval_time: 10m
        exp_samples:
          - {labels: '{alertname="SwarmVolumeNeedsAttention", volume="db"}', value: 1}
          - {labels: '{alertname="SwarmBackupFailed", volume="db"}', value: 1}
          - {labels: '{alertname="SwarmBackupOverdue", volume="files"}', value: 1}
          - {labels: '{alertname="SwarmDataLeftBehind", volume="keys"}', value: 1}
          - {labels: '{alertname="SwarmProofFailed", volume="db"}', value: 1}
          - {labels: '{alertname="SwarmProofOverdue", volume="files"}', value: 1}
      - expr: count(ALERTS{alertstate="firing", alertname="SwarmOffsiteCopyBehind"})
        eval_time: 20m
        exp_samples: [{value: 1}]
    alert_rule_test:
      - alertname: SwarmBackupFailed
        eval_time: 10m
        exp_alerts:
          - exp_labels: {severity: warning, volume: db}
            exp_annotations:
              summary: The latest backup of the volume db failed
              description: "`swarm volume backups db` shows the error and the last good backup."

  - name: routes in trouble
    interval: 1m
    input_series:
      - {series: 'swarm_raft_has_leader{instance="host1"}', values: 1x30}
      - {series: 'swarm_router_up{instance="host1"}', values: 0x30}
      - {series: 'swarm_route_ready{instance="host1", name="shop.example.com", path="/api", service="shop"}', values: 0x30}
      - {series: 'swarm_route_ready{instance="host2", name="shop.example.com", path="/api", service="shop"}', values: 0x30}
      - {series: 'swarm_certificate_days_left{instance="host1", name="shop.example.com"}', values: 12.8x30}
      - {series: 'swarm_certificate_lifetime_days{instance="host1", name="shop.example.com"}', values: 90x30}
      - {series: 'swarm_certificate_days_left{instance="host1", name="short.example.com"}', values: 1x30}
      - {series: 'swarm_certificate_lifetime_days{instance="host1", name="short.example.com"}', values: 6x30}
      - {series: 'swarm_http_requests_total{instance="host1", service="shop", code="2xx"}', values: 0+540x30}
      - {series: 'swarm_http_requests_total{instance="host2", service="shop", code="5xx"}', values: 0+60x30}
      - {series: 'swarm_http_response_seconds_bucket{instance="host1", service="shop", le="2"}', values: 0+90x30}
      - {series: 'swarm_http_response_seconds_bucket{instance="host1", service="shop", le="5"}', values: 0+100x30}
      - {series: 'swarm_http_response_seconds_bucket{instance="host1", service="shop", le="+Inf"}', values: 0+100x30}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 30m
        exp_samples:
          - {labels: '{alertname="SwarmRouterDown"}', value: 1}
          - {labels: '{alertname="SwarmRouteFailing"}', value: 1}
          - {labels: '{alertname="SwarmCertificateExpiring"}', value: 2}
          - {labels: '{alertname="SwarmRequestsFailing"}', value: 1}
          - {labels: '{alertname="SwarmRequestsSlow"}', value: 1}
    alert_rule_test:
      - alertname: SwarmRequestsFailing
        eval_time: 30m
        exp_alerts:
          - exp_labels: {severity: warning, service: shop}
            exp_annotations:
              summary: 10% of the requests to shop fail
              description: They get a status from 500 to 599. See `swarm docker service logs shop`.

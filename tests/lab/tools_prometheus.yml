---
scrape_configs:
  - job_name: app
    dockerswarm_sd_configs:
      - host: unix:///var/run/docker.sock
        role: tasks
        refresh_interval: 1s
    relabel_configs:
      - source_labels: [__meta_dockerswarm_service_name, __meta_dockerswarm_task_desired_state]
        regex: shop_app;running
        action: keep
      - source_labels: [__meta_dockerswarm_task_id]
        target_label: task

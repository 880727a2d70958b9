global: {scrape_interval: 1s}
scrape_configs:
  - job_name: node
    static_configs: [{targets: ["intranet-exporter-1:9100"]}]

---
# The stack of test_real_stack.py. The programs are mounted into the image `whoami`, which has the C library.
services:
  traefik:
    image: whoami
    command:
      - /opt/tools/traefik
      - --entrypoints.web.address=:80
      - --providers.swarm.exposedbydefault=false
      - --providers.swarm.refreshseconds=1
      - --global.checknewversion=false
    ports: ["8088:80"]
    volumes:
      - /var/run/docker.sock:/var/run/docker.sock:ro
      - /opt/tools:/opt/tools:ro
    deploy:
      placement:
        constraints: [node.role == manager]

  prometheus:
    image: whoami
    command: [/opt/tools/prometheus, --config.file=/prometheus.yml, --storage.tsdb.path=/tmp/data]
    ports: ["9090:9090"]
    configs:
      - source: prometheus
        target: /prometheus.yml
    volumes:
      - /run/docker.sock:/var/run/docker.sock:ro
      - /opt/tools:/opt/tools:ro
    deploy:
      placement:
        constraints: [node.role == manager]

  app:
    image: registry.lab:5000/app:latest
    deploy:
      mode: global
      update_config:
        parallelism: 0
        monitor: 1s
      labels:
        traefik.enable: "true"
        traefik.http.routers.app.rule: PathPrefix(`/`)
        traefik.http.services.app.loadbalancer.server.port: "80"

configs:
  prometheus:
    file: tools_prometheus.yml

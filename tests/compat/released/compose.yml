# The project for use_compose.sh: two services, a volume, a local network and a cluster network.
services:
  web:
    image: alpine
    command: [httpd, -f, -h, /data]
    healthcheck: {test: [CMD, "true"], interval: 1s}
    networks: [back, cluster]
    volumes: [data:/data]
    stop_grace_period: 0s
  client:
    image: alpine
    command: [sleep, "1000"]
    depends_on: {web: {condition: service_healthy}}
    networks: [cluster]
    stop_grace_period: 0s
networks:
  back:
  cluster: {external: true, name: composed}
volumes:
  data:

# Each service relies on something that Compose does: tests/lab/test_moved_intranet.py says what.
x-program: &program
  image: intranet:1
  pull_policy: never
  restart: always
  init: true
  deploy: {restart_policy: {delay: 1s}, update_config: {monitor: 1s}}

services:
  ldap:
    <<: *program
    hostname: ldap.example.test
    command: [sh, -c, "exec slapd -d 0 -f /settings/slapd.conf -h ldap://$$(hostname):389"]
    ports: ["18389:389"]
    volumes: [directory:/var/lib/ldap, ./ldap:/settings:ro]
    networks: [default, dns]
    depends_on: [dnsmasq]  # or Compose gives away its fixed address
  unbound:
    <<: *program
    command: unbound -d -c /unbound.conf
    volumes: [./unbound.conf:/unbound.conf:ro]
    networks: {dns: {ipv4_address: 172.29.20.53}}
  dnsmasq:
    <<: *program
    command: dnsmasq --keep-in-foreground --user=root --group=root --no-resolv --cache-size=0 --pid-file= --server=172.29.20.53
    ports: ["18053:53/udp"]
    networks: {dns: {ipv4_address: 172.29.20.2}}
  exporter:
    <<: *program
    command: prometheus-node-exporter --path.rootfs=/host --collector.disable-defaults --collector.filesystem
    volumes: ["/:/host:ro"]
  prometheus:
    <<: *program
    command: prometheus --config.file=/settings/prometheus.yml --storage.tsdb.path=/metrics
    ports: ["19090:9090"]
    volumes: [metrics:/metrics, ./prometheus:/settings:ro, ./ldap:/settings/inner:ro]
  notes:
    <<: *program
    command: [sh, -c, "mkdir -p /srv/app; sqlite3 /srv/app/store 'create table if not exists notes (text)'; echo started; exec httpd -f"]
  dump:
    image: intranet:1
    pull_policy: never
    profiles: [tools]
    entrypoint: [sh, -c, "cat /run/secrets/ticket; ldapsearch -x -LLL -H ldap://ldap -b dc=example,dc=test dn"]
    secrets: [ticket]

secrets:
  ticket: {file: ./ticket}
volumes: {directory: {}, metrics: {}}
networks:
  dns: {ipam: {config: [{subnet: 172.29.20.0/24}]}}

# Each key that the manual calls "used as in Compose" is here, in its long syntax. probe.py shows its effect.
name: oracle

include:
  - path: part/compose.yaml
    env_file: part/values
    project_directory: part/files

x-probe: &probe
  extends: {file: base.yaml, service: probe}
x-check: &check
  test: [CMD, python3, -S, /probe.py, check]
  timeout: 20s

services:
  web:  # has no data
    <<: *probe
    container_name: front
    depends_on:
      db: {condition: service_healthy}
      migrate: {condition: service_completed_successfully}
      debug: {condition: service_started, required: false}
    healthcheck: {<<: *check, interval: 10s}
    links: ["db:store"]
    networks:
      default: {aliases: [www]}
    extra_hosts: ["printer=198.51.100.9"]
    ports:
      - {name: plain, target: 7000, published: "8080", protocol: tcp}
      - 8080:7000/udp
      - 127.0.0.1:8081:7000
      - "[::]:8082:7000"
      - 0.0.0.0:8083:7000
    volumes: ["./site:/site:ro"]
    environment:
      PROBE: web
      PROBE_NAMES: web www front db store pair box inner debug printer db.cloud.test oracle-db-1 db.oracle_default
      PROBE_PEERS: db patient
      PROBE_FILES: /site
      PROBE_MARKS: /tmp

  db:  # has data and private files, and is not root
    <<: *probe
    user: "1000:1000"
    group_add: ["2000"]
    healthcheck: {<<: *check, interval: 10s}
    volumes:
      - ./private/own:/private/own:ro
      - ./private/key:/private/key:ro
      - ./private/group:/private/group:ro
      - ./conf:/conf:ro
      - ./data:/data
    secrets:
      - private
      - {source: public, target: renamed, uid: "1000", gid: "2000", mode: 0o440}
      - {source: token, target: /token, uid: "1000", gid: "2000", mode: 0o440}
    configs:
      - settings
      - {source: greeting, target: /greeting, uid: "1000", gid: "2000", mode: 0o640}
      - token_config
    environment:
      PROBE: db
      PROBE_NAMES: www front
      PROBE_PEERS: web
      PROBE_FILES: /private /conf /data /run/secrets /token /settings /greeting /token_config
      PROBE_MARKS: /tmp /data

  migrate:
    <<: *probe
    command: [job]
    restart: "no"
    environment: {PROBE: migrate}

  slow:  # has volumes, and uses up its grace period while the visitor keeps it busy
    <<: *probe
    stop_signal: SIGUSR1
    stop_grace_period: 6s
    ports: ["8090:7000"]
    volumes:
      - ./private/root:/private/root:ro
      - /anonymous
      - {type: volume, source: filled, target: /usr/local}
      - {type: volume, source: empty, target: /root, volume: {nocopy: true}}
      - {type: volume, source: memory, target: /memory}
      - {type: bind, source: /srv/oracle, target: /host, consistency: cached, bind: {propagation: rprivate}}
      - {type: bind, source: /srv/oracle, target: /flat, read_only: true, bind: {recursive: disabled}}
    environment:
      PROBE: slow
      PROBE_LINGERS: "1"
      PROBE_FILES: /private /anonymous /root /memory /host /flat
      PROBE_MARKS: /anonymous /usr/local /root /host

  limited:
    <<: *probe
    hostname: box
    domainname: example.test
    working_dir: /usr
    init: true
    tty: true
    stdin_open: true
    read_only: true
    isolation: default
    cap_add: [NET_ADMIN]
    cap_drop: [CHOWN]
    security_opt: ["no-new-privileges:true"]
    sysctls: {net.core.somaxconn: 777, kernel.shmmni: 99}
    ulimits:
      nofile: {soft: 1000, hard: 2000}
    oom_score_adj: 300
    pids_limit: 200
    mem_swappiness: 10
    memswap_limit: 300m
    shm_size: 32m
    deploy:
      resources:
        limits: {cpus: "0.75", memory: 200m, pids: 200}
    devices:
      - {source: /dev/zero, target: /dev/nothing, permissions: rw}
    dns: [198.51.100.2]
    dns_search: [visitor.test]
    dns_opt: ["ndots:2", "timeout:2"]
    tmpfs: ["/root:size=2m"]
    volumes:
      - {type: tmpfs, target: /scratch, tmpfs: {size: 1m, mode: 0o770}}
    logging:
      driver: json-file
      options: {max-size: 1m}
    labels: {oracle.plain: "1"}
    label_file: [labels]
    healthcheck: {disable: true}
    env_file:
      - {path: variables}
      - {path: raw_variables, format: raw}
      - {path: absent, required: false}
    environment:
      PROBE: limited
      PROBE_NAMES: www.visitor.test db.cloud.test db
      PROBE_FILES: /scratch /root /dev/nothing
      PROBE_MARKS: /scratch /tmp
      BRACES: "{{.Name}}"
      TEMPLATE: "{{.Task.Slot}}"

  pair:
    <<: *probe
    deploy: {replicas: 2}
    environment: {PROBE: pair, PROBE_NAMES: pair}

  patient:  # its health check fails on command, and it has no virtual address
    <<: *probe
    healthcheck: {<<: *check, interval: 1s, retries: 3, start_period: 30s, start_interval: 1s}
    deploy: {endpoint_mode: dnsrr}
    environment: {PROBE: patient}

  inner:
    <<: *probe
    networks: [closed]
    environment: {PROBE: inner, PROBE_NAMES: db, PROBE_NAMES6: edge, PROBE_PEERS: edge}

  edge:
    <<: *probe
    networks:
      closed:
      fixed:
        driver_opts: {com.docker.network.endpoint.sysctls: net.ipv4.conf.IFNAME.arp_ignore=2}
    volumes:
      - {type: volume, source: filled, target: /part, read_only: true, volume: {subpath: lib}}
    depends_on: [slow]
    environment: {PROBE: edge, PROBE_FILES: /part}

  unset:
    <<: *probe
    restart: !reset
    environment: {PROBE: unset}

  retry:  # returns after its first crash, but not after the second
    <<: *probe
    restart: !reset
    deploy:
      restart_policy: {condition: on-failure, max_attempts: 1}
    environment: {PROBE: retry}

  debug:
    <<: *probe
    profiles: [debug]
    environment: {PROBE: debug}

  built:
    <<: *probe
    image: oracle-built
    build:
      context: image
      dockerfile: Recipe
      target: wanted
      args: {COLOUR: blue}
      labels: {oracle.build: "1"}
      tags: ["oracle-built:also"]
      network: none
      extra_hosts: ["printer=198.51.100.9"]
      shm_size: 16m
      ulimits:
        nofile: {soft: 1100, hard: 2200}
      cache_from: [whoami]
      no_cache_filter: [wanted]
      secrets:
        - {source: public, target: renamed}
    ports: ["443:7000"]
    environment: {PROBE: built, PROBE_FILES: /seen}

networks:
  closed:
    internal: true
    enable_ipv6: true
  fixed:
    name: oracle-fixed
    attachable: true
    labels: {oracle.network: "1"}
    ipam:
      config:
        - subnet: 192.168.77.0/24
          ip_range: 192.168.77.64/28
          gateway: 192.168.77.254

volumes:
  filled:
  empty:
    name: oracle-empty
    labels: {oracle.volume: "1"}
  memory:
    driver: local
    driver_opts: {type: tmpfs, device: tmpfs, o: size=3m}

secrets:
  private: {file: private/secret}
  public: {file: conf/public}
  token: {environment: TOKEN}

configs:
  settings: {file: conf/public}
  greeting: {content: "hello ${TOKEN}"}
  token_config: {environment: TOKEN}

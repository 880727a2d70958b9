# Short and long forms of most keys, and the scalars that YAML 1.1 reads differently.
name: syntax
x-limits: &limits
  mem_limit: 1.5g
  cpus: .5
x-more: &more
  mem_limit: 2g
  shm_size: 64mb
services:
  short:
    <<: [*limits, *more]
    image: app:1
    container_name: short-one
    build: ./app
    command: sh -c 'echo "a b" $$HOME'
    entrypoint: /init --fast
    ports:
      - 25:25
      - 80
      - 53:53/UDP
      - 127.0.0.1:5432:5432
      - 127.0.0.1::81
      - "[::1]:82:82"
      - 9000-9002:90-92
      - 7000-7010:70
    expose: [3000, 4000/udp]
    volumes: [data:/data:nocopy, ./conf:/conf:ro, "/srv:/srv:rw,rslave,z", ~/x:/x, /anonymous]
    tmpfs: /run
    dns: 192.0.2.53
    environment: [A=1, B=, C=a=b, OUTER, GONE]
    labels: [a=1, bare]
    extra_hosts: ["db:192.0.2.1", "six=[2001:db8::1]", "db=192.0.2.2"]
    devices: [/dev/fuse, "/dev/sda:/dev/xvda:r"]
    ulimits: {nproc: 100}
    sysctls: [net.core.somaxconn=1024]
    healthcheck: {test: curl -f localhost, interval: 90s}
    depends_on: [long]
    networks: [back]
    secrets: [key]
    configs: [inline]
    restart: no
    gpus: all
  long:
    image: app:2
    build: {context: ., dockerfile: other.Dockerfile, target: last, args: {A: 1}}
    command: [run, "1.10"]
    environment: {A: yes, B: off, C: true, D: 1.10, E: 010, F: 1e3, G: 12:30, H: 0x1F, I: 1_000, J: ""}
    ports: [{target: 80, published: 8080, mode: host, protocol: udp, name: web, app_protocol: http}]
    volumes:
      - {type: volume, source: old, target: /old, read_only: true, volume: {subpath: sub}}
      - {type: bind, source: ../up, target: /up}
      - {type: tmpfs, target: /tmp, tmpfs: {size: 10m, mode: 01770}}
    ulimits: {nofile: {soft: 1, hard: 2}}
    extra_hosts: {db: 192.0.2.1}
    networks: {back: {aliases: [other]}, default: }
    secrets: [{source: from_env, target: token, uid: "1", mode: 0440}]
    logging: {driver: json-file, options: {max-file: 3}}
    stop_grace_period: 1m30s
    deploy:
      replicas: 3
      labels: {tier: 1}
      placement: {constraints: [node.role == worker], preferences: [{spread: node.labels.rack}]}
      resources:
        limits: {cpus: "0.25", memory: 50M, pids: 10}
        reservations: {devices: [{capabilities: [gpu], count: 2}]}
      restart_policy: {condition: on-failure, delay: 500ms, max_attempts: 3}
      update_config: {parallelism: 2, order: start-first, max_failure_ratio: 0.1}
networks:
  back: {internal: true, ipam: {config: [{subnet: 172.30.0.0/24}]}}
volumes:
  data:
  old: {external: {name: older}}
secrets:
  key: {file: ./key}
  from_env: {environment: OUTER}
configs:
  inline:
    content: |
      outer=${OUTER}

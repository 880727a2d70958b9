services:
  web:
    command: three
    environment: {B: "2", OUTER: }
    labels: [b=2]
    ports: ["8080:8000", "81:81"]
    volumes: ["/b:/data"]
    networks: {b: {aliases: [x]}}
    dns: [192.0.2.2]
    cap_add: [SYS_TIME, NET_ADMIN]
    logging: {driver: syslog, options: {tag: web}}
    healthcheck: {test: new}
    depends_on: {db: {condition: service_healthy}}
    secrets: [{source: two, target: key}]
    extra_hosts: {b: 192.0.2.2}
    build: {target: last}
  db:
    user: !reset null
    ports: !reset []
    volumes: !override ["/b:/b"]
    environment:
      A: !reset null
    logging: {options: {max-file: "2"}}
  gone: !reset null

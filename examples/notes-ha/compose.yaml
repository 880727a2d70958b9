# The notes application on a database that fails over. It needs three hosts; see docs/how-to/database-failover.md.
name: notes-ha

x-app: &app
  build: ./app
  secrets: [db_password]

x-slots: &slots
  replicas: 3
  placement:
    max_replicas_per_node: 1

x-health: &health
  interval: 3s
  timeout: 10s
  retries: 20

services:
  web:
    <<: *app
    healthcheck:
      <<: *health
      test: curl --fail --silent http://127.0.0.1:8000/health
    depends_on:
      migrate:
        condition: service_completed_successfully
    deploy:
      replicas: 3
      labels:
        swarm.http.host: ${SITE:-notes.test}

  migrate:
    <<: *app
    command: [python3, migrate.py]
    depends_on:
      db:
        condition: service_healthy

  db:
    build: ./database
    command: [sh, start-patroni]
    hostname: db-{{.Task.Slot}}
    networks: [default, consensus]
    secrets: [db_password]
    volumes:
      - db:/data
    stop_grace_period: 1m
    healthcheck:
      <<: *health
      test: sh health http://127.0.0.1:8008 /read-only-quorum /liveness
      start_period: 24h               # a new member first copies the whole database
    deploy:
      <<: *slots
      labels:
        swarm.volumes.replicated: "true"
        swarm.backup.repository: ${BACKUPS:-cluster}
        swarm.backup.password: backup_password
        swarm.backup.command: sh on-primary pg_dump --format=custom --compress=0
        swarm.backup.schedule: 0 3 * * *
        swarm.backup.keep: daily=7,weekly=4

  etcd:
    build: ./database
    command: [sh, start-etcd]
    init: true
    hostname: etcd-{{.Task.Slot}}
    networks: [consensus]
    volumes:
      - etcd:/data
    healthcheck:
      <<: *health
      test: sh health http://127.0.0.1:2379 /health /version
      start_period: 24h               # it waits for a majority
    deploy:
      <<: *slots
      labels:
        swarm.volumes.replicated: "true"
        swarm.backup.default: "false"  # a member must never return with an older log

networks:
  consensus:                          # etcd has no password, so only the database reaches it
    internal: true

volumes:
  db:
    name: ${COMPOSE_PROJECT_NAME}_db-{{.Task.Slot}}
  etcd:
    name: ${COMPOSE_PROJECT_NAME}_etcd-{{.Task.Slot}}

secrets:                              # their values come from the file .env
  db_password:
    environment: DB_PASSWORD
  backup_password:
    environment: BACKUP_PASSWORD

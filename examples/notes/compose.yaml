# A web application with PostgreSQL. README.md shows how to run it on one machine and on a cluster.
name: notes

x-app: &app
  build: ./app
  secrets: [db_password]

services:
  web:
    <<: *app
    ports:
      - 127.0.0.1::8000               # for `docker compose up`; a cluster serves the host name below
    healthcheck:
      test: wget -q -O /dev/null http://127.0.0.1:8000/health
      interval: 2s
      timeout: 10s
      retries: 30
    depends_on:
      migrate:
        condition: service_completed_successfully
    deploy:
      replicas: 2
      update_config:                  # all replicas switch to a new version at once
        parallelism: 0
        order: start-first
      labels:
        swarm.http.host: ${SITE:-notes.test}

  migrate:
    <<: *app
    command: [python, migrate.py]
    depends_on:
      db:
        condition: service_healthy

  smoke:                              # runs last in each release; its failure rolls the release back
    <<: *app
    command: [python, smoke.py]
    restart: "no"
    depends_on:
      web:
        condition: service_healthy
        restart: true

  db:
    image: postgres:17-trixie
    environment:
      POSTGRES_PASSWORD_FILE: /run/secrets/db_password
    secrets: [db_password]
    volumes:
      - data:/var/lib/postgresql/data
    healthcheck:
      test: pg_isready --host 127.0.0.1 --username postgres
      interval: 2s
      timeout: 10s
      retries: 30

volumes:
  data:

secrets:                              # the value comes from the file .env
  db_password:
    environment: DB_PASSWORD

# The project on a used host: see tests/support/used_host.py.
name: shop

services:
  proxy:
    image: python:3.13-alpine
    restart: always
    command: [python, /proxy/proxy.py]
    stop_signal: SIGINT
    ports: ["80:80"]
    volumes: ["./proxy:/proxy:ro"]
    depends_on: [app]

  app:
    build: ./app
    restart: always
    stop_signal: SIGQUIT
    environment:
      SIGNING_KEY: ${SIGNING_KEY}
    secrets: [db_password]
    volumes: ["./uploads:/uploads"]
    depends_on:
      db:
        condition: service_healthy

  db:
    image: postgres:17
    restart: always
    environment:
      POSTGRES_PASSWORD_FILE: /run/secrets/db_password
    secrets: [db_password]
    volumes: ["data:/var/lib/postgresql/data"]
    healthcheck:
      test: pg_isready --host 127.0.0.1 --username postgres
      interval: 2s
      timeout: 10s
      retries: 60

volumes:
  data:

secrets:
  db_password:
    file: ./db_password

# Five real servers, and an application that writes to each. tests/support/server_images.py makes the images.
services:
  postgres:
    image: postgres:15-bookworm
    restart: always
    command: -c ssl=on -c ssl_cert_file=/etc/server.crt -c ssl_key_file=/etc/server.key
    environment:
      POSTGRES_PASSWORD: made-up
    volumes:
      - postgres:/var/lib/postgresql/data
      - ./server.crt:/etc/server.crt:ro
      - ./server.key:/etc/server.key:ro # PostgreSQL refuses a key that others can read
    healthcheck: {test: pg_isready -U postgres, interval: 5s, timeout: 30s, retries: 10}
  mariadb:
    image: mariadb:10.11
    restart: always
    environment:
      MARIADB_ROOT_PASSWORD: made-up
      MARIADB_DATABASE: office
    volumes: [mariadb:/var/lib/mysql]
  redis:
    image: redis:7.0
    restart: always
    command: redis-server --rdb-key-save-delay 7000000 # saving its only key takes 7 s of the 10 s that a stop allows
    volumes: [redis:/data]
  rabbitmq: # it has no `hostname`
    image: rabbitmq:3.10
    restart: always
    volumes: [rabbitmq:/var/lib/rabbitmq]
    healthcheck: {test: rabbitmq-diagnostics -q ping, interval: 15s, timeout: 60s, retries: 10}
  postfix:
    image: postfix:3.7
    restart: always
    environment:
      POSTFIX_mynetworks: ${TRUSTED_NETWORKS}
    ports: ["25:25"]
    volumes: [postfix:/var/spool/postfix]
  worker: # its connection to Redis is never idle
    image: python:3.11-slim
    restart: always
    init: true
    command: [sh, -c, "while sleep 1; do redis-cli -h redis -r -1 -i 0.1 lpop jobs >/dev/null; done"]
  app:
    image: python:3.11-slim
    restart: always
    init: true
    command: [python, /app.py]
    ports: ["8000:8000"]
    volumes: [./app.py:/app.py:ro]
volumes: {postgres: {}, mariadb: {}, redis: {}, rabbitmq: {}, postfix: {}}

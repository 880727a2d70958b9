# A Django site with PostgreSQL, a migration and a Celery worker. The variable FAULT makes a service's release bad.
name: shop

services:
  web:
    build: ./app
    secrets: [db_password]
    command: python -m gunicorn --bind :8000 --threads 4 --preload --graceful-timeout 2 shop.wsgi
    environment: {RELEASE: first}
    healthcheck:
      test: wget -q -O /dev/null http://127.0.0.1:8000/health
      interval: 2s
      timeout: 10s
      retries: 3
    depends_on:
      migrate: {condition: service_completed_successfully}
      worker: {condition: service_started}
    labels:
      swarm.http.host: shop.test
      swarm.http.port: 8000
    deploy:
      replicas: 2
      update_config: {parallelism: 0, order: start-first}

  worker:
    build: ./app
    secrets: [db_password]
    command: python -m celery --app shop.worker worker --pool solo
    depends_on:
      migrate: {condition: service_completed_successfully}

  migrate:
    build: ./app
    secrets: [db_password]
    command: python -m django migrate
    depends_on:
      db: {condition: service_healthy}

  db:
    image: postgres:17
    environment: {POSTGRES_PASSWORD_FILE: /run/secrets/db_password}
    secrets: [db_password]
    volumes: ["data:/var/lib/postgresql/data"]
    healthcheck:
      test: pg_isready --host 127.0.0.1 --username postgres
      interval: 2s
      timeout: 10s
      retries: 30
    deploy:
      placement:
        constraints: [node.role == manager]   # it has the image

volumes:
  data:

secrets:
  db_password: {file: db_password.txt}

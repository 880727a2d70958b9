# An ordinary project for `docker compose up`. test_deploy.py deploys it unchanged.
x-app: &app
  build: ./app
  environment:
    PGHOST: db
    PGUSER: postgres
    EDITION: ${EDITION}
    PGPASSWORD: ${DB_PASSWORD:?set it in .env}

services:
  db:
    image: postgres:15
    restart: unless-stopped
    environment:
      POSTGRES_PASSWORD: ${DB_PASSWORD}
    ports:
      - 127.0.0.1:5432:5432
    volumes:
      - data:/var/lib/postgresql/data
    healthcheck:
      test: pg_isready --host 127.0.0.1
      interval: 1s
      retries: 120

  migrate:
    <<: *app
    command: psql --set ON_ERROR_STOP=1 --file /app/schema.sql
    depends_on:
      db:
        condition: service_healthy

  web:
    <<: *app
    ports:
      - 8080-8081:8000
    volumes:
      - ./texts:/app/texts:ro
    secrets: [key]
    deploy:
      replicas: 2
    healthcheck:
      test: wget -q -O /dev/null http://127.0.0.1:8000/cgi-bin/page
      interval: 1s
      retries: 120
    depends_on:
      migrate:
        condition: service_completed_successfully

secrets:
  key:
    environment: EDITION

volumes:
  data:

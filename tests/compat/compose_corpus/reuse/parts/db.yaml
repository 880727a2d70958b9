services:
  db:
    image: db:${DB_TAG}
    build: {target: db}
    environment: [DB_TAG, OUTER]
    volumes: [data:/data, ./init:/init]
volumes:
  data:

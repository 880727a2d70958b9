# MediaWiki and PostgreSQL as people run them on one server. test_mediawiki.py adds the images' files.
services:
  db:
    build: db
    restart: unless-stopped
    environment:
      POSTGRES_PASSWORD: example
    volumes:
      - ./data/db:/var/lib/postgresql/data
    healthcheck:
      test: pg_isready --host db
      interval: 1s

  wiki:
    build: image
    restart: unless-stopped
    expose: [8080]
    labels:
      swarm.http.host: wiki.test
    volumes:
      - ./data/config:/etc/mediawiki
      - ./data/images:/var/lib/mediawiki/images
      - ./settings:/settings
    healthcheck:
      test: wget -q -O /dev/null http://wiki:8080/resources/assets/mediawiki.png
      interval: 2s
    depends_on:
      db:
        condition: service_healthy

services:
  web:
    image: app:1
    command: [one, two]
    environment: [A=1, B=1, OUTER=base]
    labels: {a: "1"}
    ports: ["8080:80", "81:81"]
    volumes: ["/a:/data", "/keep:/keep"]
    networks: [a]
    dns: 192.0.2.1
    cap_add: [NET_ADMIN]
    logging: {driver: json-file, options: {max-size: 1m}}
    healthcheck: {test: [CMD, old], interval: 5s}
    depends_on: [db]
    secrets: [{source: one, target: key}]
    extra_hosts: ["a:192.0.2.1"]
    build: ./app
  db:
    image: db:1
    user: root
    ports: ["5432:5432"]
    volumes: ["/a:/a"]
    environment: {A: "1", B: "2"}
    logging: {driver: json-file, options: {max-size: 1m}}
  gone:
    image: gone
networks: {a: , b: }
secrets: {one: {file: one}, two: {file: two}}

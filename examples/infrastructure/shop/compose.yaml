---
services:
  web:
    image: ${IMAGE}
    command: [httpd, -f, -h, /www, -c, /run/secrets/staff_login]
    restart: always
    secrets: [staff_login]
    configs:
      - {source: welcome, target: /www/index.html}
      - {source: orders, target: /www/staff/index.html}
    deploy:
      replicas: 2
      labels:
        swarm.http.host: ${HOST}
        swarm.http.port: "80"

configs:
  welcome: {content: Welcome to the shop}
  orders: {content: Today's orders}

secrets:
  staff_login: {external: true}  # the newest version that apps.yml has stored

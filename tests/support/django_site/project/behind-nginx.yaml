# Django behind its own nginx, with a worker and a smoke test. Only nginx has a route, and no release changes it.
name: shop

x-app: &app
  build: ./app
  secrets: [db_password]
  restart: always
  environment: {DJANGO_SETTINGS_MODULE: shop.members, RELEASE: first}

services:
  front:
    build: ./app
    user: root
    command: /usr/sbin/nginx -e stderr -c /nginx.conf
    configs: [nginx.conf]
    depends_on: [app]
    labels: {swarm.http.host: shop.test, swarm.http.port: 80}

  app:
    <<: *app
    command: python -m gunicorn --bind :8000 --threads 4 --preload --graceful-timeout 2 shop.wsgi
    expose: [8000]

  worker:
    <<: *app
    command: python -m celery --app shop.worker worker --pool solo

  smoke:
    build: ./app
    restart: "no"
    # It judges only the content. Otherwise it would race with the site check, which must find the failed requests.
    command: [sh, -c, "! wget -qO /tmp/page --header 'Host: shop.test' http://front/login || grep 'Log in' /tmp/page"]
    depends_on:
      front: {condition: service_started, restart: true}

configs:
  nginx.conf:
    content: |
      daemon off; user root root; pid /tmp/pid; events {}
      http {
        access_log off;
        client_body_temp_path /tmp/a; proxy_temp_path /tmp/b; fastcgi_temp_path /tmp/c;
        uwsgi_temp_path /tmp/d; scgi_temp_path /tmp/e;
        server { location / { proxy_pass http://app:8000; proxy_set_header Host $$host; } }
      }

secrets:
  db_password: {file: db_password.txt}

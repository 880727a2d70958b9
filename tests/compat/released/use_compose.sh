#!/bin/sh
# Runs the most common docker compose commands against the engine at DOCKER_HOST.
set -eux
compose() { docker compose --file "$(dirname "$0")/compose.yml" --project-name composed "$@"; }

docker compose version
docker network create --driver overlay --attachable composed
compose config --services | grep -x web
compose up --detach --wait
test "$(compose ps --format '{{.Service}} {{.State}}' | sort | tr '\n' ,)" = "client running,web running,"
compose exec -T web sh -c 'echo page > /data/index.html'
test "$(compose exec -T client wget -q -O- http://web/)" = page
test "$(echo typed | compose run --rm -T --no-deps client cat)" = typed
compose up --detach --scale client=2
test "$(compose ps --quiet client | wc -l)" = 2
compose top web | grep httpd
compose restart web
compose logs web
compose images | grep alpine
compose down --volumes
test -z "$(compose ps --all --quiet)"
for _ in $(seq 100); do docker network rm composed && exit; sleep 0.1; done
exit 1

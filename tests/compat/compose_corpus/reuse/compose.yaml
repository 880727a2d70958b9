include:
  - parts/db.yaml
  - path: [parts/cache.yaml, parts/cache.more.yaml]
    env_file: parts/cache.env
services:
  web:
    extends: {file: common/base.yaml, service: app}
    environment: {B: web}
    ports: ["81:81"]
    depends_on: [db, cache]
  worker:
    extends: web
    command: work
    ports: !reset []

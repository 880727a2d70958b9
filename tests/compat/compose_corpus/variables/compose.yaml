name: variables-${TAG}
services:
  web:
    image: app:${TAG}
    read_only: ${RO:-false}
    init: ${INIT-true}
    scale: ${N:-2}
    ports: ["${PORT}:80"]
    volumes: [data:/data]
    label_file: labels
    env_file:
      - web.env
      - {path: raw.env, format: raw}
      - {path: none.env, required: false}
    environment:
      PROJECT: ${COMPOSE_PROJECT_NAME}
      NESTED: ${NO:-${EMPTY:-x$TAG}}-${TAG:+set}${EMPTY:+no}${EMPTY+yes}
      DOLLARS: $$A 50$ a$-b
      FROM_DOTENV: ${QUOTED}|${DERIVED}|${OUTER}
      OVER: own
      TAG:
  tool:
    image: tool
    profiles: [debug]
  extra:
    image: extra
    profiles: [extra]
volumes:
  data:
    external: ${EXTERNAL:-false}

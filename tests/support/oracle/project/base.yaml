services:
  probe:
    image: whoami
    entrypoint: [python3, -S, /probe.py]
    command: [serve]
    restart: always
    volumes: ["./probe.py:/probe.py:ro"]

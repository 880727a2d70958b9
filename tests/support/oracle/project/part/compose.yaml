services:
  included:
    build:
      dockerfile_inline: |
        FROM whoami
        COPY note /seen/
    entrypoint: [python3, -S, /probe.py, serve]
    restart: unless-stopped
    volumes: ["../../probe.py:/probe.py:ro"]
    environment: {PROBE: included, PROBE_FILES: /seen, FROM_PART: "${PART}"}

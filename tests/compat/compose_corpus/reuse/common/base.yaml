services:
  root:
    image: app:1
    volumes: [./conf:/conf]
    env_file: base.env
  app:
    extends: root
    environment: [A=base, B=base]
    ports: ["80:80"]

---
galaxy_info:
  role_name: engine
  author: swarm.cluster contributors
  description: Installs, configures and runs a plain Docker engine, and creates a Docker context for the cluster
  license: Apache-2.0
  min_ansible_version: "2.16"
  platforms:
    - name: Debian
      versions: [bookworm, trixie]
    - name: Ubuntu
      versions: [noble, resolute]
    - name: EL
      versions: ["9"]
dependencies:
  - role: swarm

---
galaxy_info:
  role_name: agent
  author: swarm.cluster contributors
  description: Installs the agent from one archive of wheels and keeps it running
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

---
galaxy_info:
  role_name: swarm
  author: swarm.cluster contributors
  description: Sets the defaults of all variables and validates your values
  license: Apache-2.0
  min_ansible_version: "2.16"
  platforms:
    - name: Debian
      versions: [bookworm, trixie]
    - name: Ubuntu
      versions: [noble, resolute]
    - name: EL
      versions: ["9"]
dependencies: []

---
galaxy_info:
  role_name: node
  author: swarm.cluster contributors
  description: Joins a host to the cluster, and sets role, availability and labels of its node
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

---
galaxy_info:
  role_name: paths
  author: swarm.cluster contributors
  description: Chooses the hosts' addresses, opens their firewalls to each other, and tests the paths of new hosts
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

---
galaxy_info:
  role_name: certificates
  author: swarm.cluster contributors
  description: Checks your own root certificate and keeps the folder with the keys private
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

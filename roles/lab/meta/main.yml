---
galaxy_info:
  role_name: lab
  author: swarm.cluster contributors
  description: Creates hosts for a test cluster on one machine
  license: Apache-2.0
  min_ansible_version: "2.16"
  platforms:
    - name: Debian
      versions: [bookworm]
dependencies: []

---
galaxy_info:
  role_name: preflight
  author: swarm.cluster contributors
  description: Checks all hosts and reports every problem before anything changes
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

---
galaxy_info:
  role_name: cluster
  author: swarm.cluster contributors
  description: Creates the cluster, joins the other hosts, and sets roles, availability and labels of the nodes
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

---
DOCUMENTATION:
  name: needing_own_sudo
  short_description: Find the hosts whose become method would miss the prompt of sudo-rs
  version_added: 0.7.0
  author: swarm.cluster contributors (@swarm-cluster)
  description:
    - These hosts need P(swarm.cluster.sudo#become). There are none if Ansible's own plugin knows sudo-rs.
  positional: _input, hostvars
  options:
    _input:
      description: The names of hosts.
      type: list
      elements: str
      required: true
    hostvars:
      description: Ansible's variable C(hostvars).
      type: dict
      required: true

EXAMPLES: |
  hosts: "{{ ansible_play_hosts | swarm.cluster.needing_own_sudo(hostvars) }}"

RETURN:
  _value:
    description: The names of the hosts that use Ansible's own plugin.
    type: list
    elements: str

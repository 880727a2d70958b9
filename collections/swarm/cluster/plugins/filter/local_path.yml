---
DOCUMENTATION:
  name: local_path
  short_description: Find a file in the directory where Ansible was started
  version_added: 0.5.0
  author: swarm.cluster contributors (@swarm-cluster)
  description:
    - Ansible searches for a relative path next to the playbook, which may be inside an installed collection. This filter
      prefers the working directory.
  options:
    _input:
      description: Path of a file on the controller.
      type: str
      required: true
EXAMPLES: |
  certificate: "{{ lookup('ansible.builtin.file', 'pki/root.pem' | swarm.cluster.local_path) }}"

RETURN:
  _value:
    description: The absolute path if the file exists in the working directory, otherwise the input.
    type: str

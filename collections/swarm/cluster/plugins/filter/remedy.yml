---
DOCUMENTATION:
  name: remedy
  short_description: Name the playbook or the command for an action
  version_added: 0.8.0
  author: swarm.cluster contributors (@swarm-cluster)
  description:
    - The collection's playbooks use it in their messages. It names a command if C(swarm) runs the playbook.
  positional: _input, argument
  options:
    _input:
      description: The action, such as V(add_host) or V(replace_host).
      type: str
      required: true
    argument:
      description: What the action is about, such as a host's name.
      type: str

EXAMPLES: |
  msg: "Replace it with {{ 'replace_host' | swarm.cluster.remedy('host2') }}."

RETURN:
  _value:
    description: The playbook with its variables, or the command.
    type: str

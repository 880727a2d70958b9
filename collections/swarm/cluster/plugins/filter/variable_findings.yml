---
DOCUMENTATION:
  name: variable_findings
  short_description: Find host variables with invalid values or old names
  version_added: 0.5.0
  author: swarm.cluster contributors (@swarm-cluster)
  description:
    - Compares the variables that an inventory sets with a table of their types.
  positional: hostvars, table
  options:
    _input:
      description: Names of hosts.
      type: list
      elements: str
      required: true
    hostvars:
      description: Ansible's C(hostvars).
      type: dict
      required: true
    table:
      description: The variables and their types, in the format of a module argument spec.
      type: dict
      required: true
EXAMPLES: |
  findings: "{{ ansible_play_hosts | swarm.cluster.variable_findings(hostvars, swarm_variables) }}"

RETURN:
  _value:
    description:
      - C(problems) has a message for each invalid value or key, and C(misspelt) for each name that is almost a variable.
      - C(renamed) lists the old names that are set.
      - C(old_names) has a warning for each of those that takes effect and has more than one word.
    type: dict

---
# The check runs once for all hosts, because Ansible reads variables much faster than it runs tasks.
- name: Check the variables
  when: swarm_checked is not defined
  run_once: true
  block:
    - name: Check the types of the variables
      ansible.builtin.assert:
        that: swarm_findings.problems | length == 0
        fail_msg: "{{ swarm_findings.problems | join('; ') }}. See docs/guide/variables.md."
        quiet: true
      any_errors_fatal: true

    - name: Warn about variables with old names
      ansible.builtin.debug:
        msg: "These variables have no effect since version 0.5; put `swarm_` in front of their names: {{ swarm_findings.renamed | join(', ') }}."
      when: swarm_findings.renamed | length > 0

    - name: Remember that the variables are checked
      ansible.builtin.set_fact:
        swarm_checked: true

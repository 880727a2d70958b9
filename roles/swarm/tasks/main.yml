---
# The check runs once for all hosts, because Ansible reads variables much faster than it runs tasks.
- name: Check the variables
  when: swarm_checked is not defined or swarm_unprefixed | length > 0  # a later play may have variables of its own
  run_once: true
  block:
    - name: Check the types and keys of the variables
      ansible.builtin.assert:
        that: swarm_findings.problems | length == 0
        fail_msg: "{{ swarm_findings.problems | join('; ') }}. See docs/ansible/variables.md."
        quiet: true
      any_errors_fatal: true

    - name: Warn about misspelt variables
      ansible.builtin.debug:
        msg: "{{ swarm_findings.misspelt }}"
      when: swarm_findings.misspelt | length > 0

    - name: Remember that the variables are checked
      ansible.builtin.set_fact:
        swarm_checked: true

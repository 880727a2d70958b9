---
# Other playbooks import this one. It puts the reachable managers of the cluster into the group swarm_answering.
- name: Check the inventory
  ansible.builtin.import_playbook: check_inventory.yml

- name: Find managers that answer
  hosts: managers
  become: true
  gather_facts: false
  tags: [always]
  tasks:
    - name: Read the state of the managers
      swarm.cluster.swarm_info:
      check_mode: true
      ignore_unreachable: true
      register: manager_state

    - name: Group managers by whether they are active
      ansible.builtin.group_by:
        key: "swarm_{{ 'answering' if manager_state.control_available | default(false) else 'silent' }}"
      changed_when: false

    - name: Check that a manager answers
      ansible.builtin.assert:
        that: groups['swarm_answering'] | default([]) | length > 0
        fail_msg: >-
          No host in the group managers is an active manager. Check them with: systemctl status swarm-agent. If there is
          no cluster yet, run site.yml.
        quiet: true
      run_once: true
      any_errors_fatal: true

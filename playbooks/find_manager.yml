---
# Other playbooks import this one. It puts the reachable managers of the cluster into the group swarm_answering.
- name: Check the inventory
  ansible.builtin.import_playbook: check_inventory.yml

- name: Find managers that answer
  hosts: managers
  become: true
  become_method: "{{ lookup('swarm.cluster.become_method') }}"
  gather_facts: false
  environment: "{{ command_environment | default({}) }}"
  tags: [always]
  vars:
    manager_states: "{{ ansible_play_hosts | map('extract', hostvars, 'manager_state') }}"
  tasks:
    - name: Read the state of the managers
      swarm.cluster.swarm_info:
      check_mode: true
      ignore_errors: true  # a manager that is cut off from the others
      ignore_unreachable: true
      register: manager_state

    - name: Group managers by whether they are active
      ansible.builtin.group_by:
        key: "swarm_{{ 'answering' if manager_state.control_available | default(false) else 'silent' }}"
      changed_when: false

    - name: Check that the managers have a quorum
      ansible.builtin.assert:
        that: >-
          'swarm_answering' in groups or 'have a leader' not in manager_states | map(attribute='msg', default='') | join
        fail_msg: >-
          The swarm does not have a leader, because the managers have no quorum. Start the other managers. If they are gone
          for good, run {{ 'recover' | swarm.cluster.remedy }} first. See docs/how-to/disasters.md.
        quiet: true
      run_once: true
      any_errors_fatal: true

    - name: Check that a manager answers
      ansible.builtin.assert:
        that: groups['swarm_answering'] | default([]) | length > 0
        fail_msg: >-
          No host in the group managers is an active manager. Check them with: systemctl status swarm-agent. If there is
          no cluster yet, run {{ 'install' | swarm.cluster.remedy }}. If managers are gone for good, see docs/how-to/disasters.md.
          {{ manager_states | selectattr('msg', 'defined') | map(attribute='msg') | unique | join(' ') }}
        quiet: true
      run_once: true
      any_errors_fatal: true

    - name: Check that the managers are in one cluster
      ansible.builtin.assert:
        that: manager_states | map(attribute='cluster_id', default='') | select | unique | length < 2
        fail_msg: >-
          The managers {{ groups['swarm_answering'] | join(', ') }} are not all in the same cluster. Remove those of the
          other cluster from the inventory.
        quiet: true
      run_once: true
      any_errors_fatal: true

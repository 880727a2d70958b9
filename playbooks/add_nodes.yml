---
# Adds hosts of the inventory that are not in a cluster yet. On existing nodes, only the firewall changes.
#   ansible-playbook -i inventories/mine.yml playbooks/add_nodes.yml
- name: Check the inventory
  ansible.builtin.import_playbook: check_inventory.yml

- name: Find new hosts
  # A host that replace_node.yml takes out must not join again.
  hosts: "{{ 'managers:workers:!replace_leaving' if 'replace_leaving' in groups else 'managers:workers' }}"
  strategy: linear
  become: true
  become_method: "{{ lookup('swarm.cluster.become_method') }}"
  gather_facts: false
  environment: "{{ command_environment | default({}) }}"
  roles:
    - role: preflight
      preflight_leaves_address: true
  tasks:
    - name: Read the cluster membership of every host
      swarm.cluster.swarm_info:
      check_mode: true
      register: add_state

    - name: Group hosts by membership
      ansible.builtin.group_by:
        key: "add_{{ 'newcomers' if add_state.local_state in ['absent', 'inactive'] or add_state.clone | default(false) else 'members' }}"
      changed_when: false

    - name: Read the membership of managers outside of this run
      swarm.cluster.swarm_info:
      delegate_to: "{{ item }}"
      loop: "{{ [] if 'add_members' in groups else groups['managers'] | difference(ansible_play_hosts_all) }}"
      run_once: true
      check_mode: true
      ignore_errors: true
      ignore_unreachable: true
      register: add_outside

    - name: Check that a cluster exists
      ansible.builtin.assert:
        that: >-
          'add_members' in groups or add_outside.results | default([]) | map(attribute='control_available', default=false) is any
        fail_msg: No host of the inventory is in a cluster. Create one with {{ 'install' | swarm.cluster.remedy }}.
        quiet: true
      run_once: true
      any_errors_fatal: true

    - name: Prepare the paths between the hosts
      ansible.builtin.import_role:
        name: paths

- name: Add new hosts to the cluster
  hosts: add_newcomers
  strategy: linear
  become: true
  become_method: "{{ lookup('swarm.cluster.become_method') }}"
  gather_facts: false
  environment: "{{ command_environment | default({}) }}"
  roles:
    - role: engine
    - role: agent

- name: Join the cluster
  ansible.builtin.import_playbook: form_cluster.yml
  vars:
    # `add_unfinished` lists hosts that an interrupted run may have joined without their labels and router.
    form_hosts: "{{ ['add_newcomers'] + add_unfinished | default([]) + groups['replace_coming'] | default([]) }}"

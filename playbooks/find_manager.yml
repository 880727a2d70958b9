---
# Other playbooks import this one. It puts the reachable managers of the cluster into the group swarm_answering.
# Those within --limit come first, and the run needs one of them. With `manager_by_delegation`, any host of the cluster
# will do: the importer's plays then run on swarm_acting[0], and delegate their tasks to a manager.
# On that host, `manager_left_out` lists the cluster's hosts outside of --limit.
- name: Check the inventory
  ansible.builtin.import_playbook: check_inventory.yml
  vars:
    check_needs: "{{ 'managers:workers' if manager_by_delegation | default(false) else 'managers' }}"

- name: Find managers that answer
  hosts: "{{ 'managers:workers' if manager_by_delegation | default(false) and ansible_limit is defined else 'managers' }}"
  strategy: linear
  become: true
  become_method: "{{ lookup('swarm.cluster.become_method') }}"
  gather_facts: false
  environment: "{{ command_environment | default({}) }}"
  tags: [always]
  vars:
    # Not ansible_play_hosts: add_host extends that list.
    manager_inside: "{{ ansible_play_batch | select('in', groups['managers']) | list }}"
    manager_names: "{{ manager_inside + manager_outside.results | default([]) | map(attribute='item') | list }}"
    manager_states: "{{ manager_inside | map('extract', hostvars, 'manager_state') | list + manager_outside.results | default([]) }}"
  tasks:
    - name: Read the state of the managers
      swarm.cluster.swarm_info:
      check_mode: true
      ignore_errors: true  # a manager that is cut off from the others
      ignore_unreachable: true
      register: manager_state
      when: inventory_hostname in groups['managers']

    - name: Read the state of managers outside of this run
      swarm.cluster.swarm_info:
      delegate_to: "{{ item }}"
      loop: "{{ groups['managers'] | default([]) | difference(ansible_play_hosts_all) }}"
      run_once: true
      check_mode: true
      ignore_errors: true
      ignore_unreachable: true
      register: manager_outside

    - name: Check that the cluster is not too old
      ansible.builtin.assert:
        that: manager_level | length == 0
        fail_msg: "{{ manager_level }}"
        quiet: true
      run_once: true
      any_errors_fatal: true
      vars:
        manager_level: "{{ dict(manager_names | zip(manager_states)) | swarm.cluster.level_refusal }}"

    - name: Group managers by whether they are active
      ansible.builtin.add_host:
        name: "{{ item }}"
        groups: ["swarm_{{ 'answering' if manager_states[manager_names.index(item)].control_available | default(false) else 'silent' }}"]
      loop: "{{ manager_names }}"
      changed_when: false

    - name: Check that the managers have a quorum
      ansible.builtin.assert:
        that: >-
          'swarm_answering' in groups or true not in manager_states | map(attribute='leaderless', default=false)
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

    - name: Choose the host that acts
      ansible.builtin.add_host:
        name: "{{ (groups['swarm_answering'] + ansible_play_batch) | select('in', ansible_play_batch) | first }}"
        groups: [swarm_acting]
        manager_cluster_id: "{{ manager_states | map(attribute='cluster_id', default='') | select | first | default('') }}"
        manager_left_out: >-
          {{ groups['managers'] | union(groups['workers'] | default([])) | difference(ansible_play_batch)
             if ansible_limit is defined else [] }}
      changed_when: false
      when: manager_by_delegation | default(false)

    - name: Check that an active manager is in this run
      ansible.builtin.assert:
        that: groups['swarm_answering'][0] in ansible_play_batch
        fail_msg: No manager within --limit is active. Add {{ groups['swarm_answering'][0] }}, or omit --limit.
        quiet: true
      run_once: true
      any_errors_fatal: true
      when: not manager_by_delegation | default(false)

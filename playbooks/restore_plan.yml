---
# restore_cluster.yml imports this one. It sets the fact restore_plan on the first manager, and installs only that host.
- name: Check the inventory
  ansible.builtin.import_playbook: check_inventory.yml

- name: Check the new hosts
  hosts: managers:workers
  strategy: linear
  become: true
  become_method: "{{ lookup('swarm.cluster.become_method') }}"
  gather_facts: false
  environment: "{{ command_environment | default({}) }}"
  any_errors_fatal: true
  vars_files: [vars/restore.yml]
  pre_tasks:
    - name: Check that repository and password are given
      ansible.builtin.assert:
        that:
          - swarm_backup_repository not in ['', 'cluster']
          - restore_password | length > 0
        fail_msg: >-
          Set swarm_backup_repository to the off-site copy, swarm_backup_access_file to a file with its keys, and
          swarm_backup_key_file to a file with the password of the state backups.
        quiet: true
      run_once: true
  roles:
    - role: preflight
      preflight_leaves_address: true
  tasks:
    - name: Check that the hosts are in no cluster
      ansible.builtin.import_tasks: tasks/restore_check.yml

- name: Read the repository
  hosts: managers[0]
  strategy: linear
  become: true
  become_method: "{{ lookup('swarm.cluster.become_method') }}"
  gather_facts: false
  environment: "{{ command_environment | default({}) }}"
  vars_files: [vars/restore.yml]
  roles:
    - role: engine
      when: not restore_checked.begun
    - role: agent
      agent_router: false
      agent_router_address: ""
      when: not restore_checked.begun
  tasks:
    - name: Read the repository
      swarm.cluster.swarm_restore:
        state: planned
        hosts: "{{ restore_hosts }}"
        repository: "{{ swarm_backup_repository }}"
        keys: "{{ restore_keys }}"
        password: "{{ restore_password }}"
        backup: "{{ swarm_backup_id }}"
        trial: "{{ swarm_restore_trial }}"
        abandon_volumes: "{{ swarm_abandon_volumes }}"
        allow_mix: "{{ swarm_allow_mix }}"
        swarmctl: "{{ restore_swarmctl }}"
      register: restore_planned

    - name: Note the plan
      ansible.builtin.set_fact:
        restore_plan: "{{ restore_planned.plan | default({}) }}"

    - name: Show the plan
      ansible.builtin.debug:
        msg: "{{ restore_plan.lines + restore_plan.refusals if restore_plan else restore_planned.msg }}"

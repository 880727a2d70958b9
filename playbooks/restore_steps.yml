---
# restore_cluster.yml imports this one. It carries out the plan of restore_plan.yml. A check run ends before the hosts
# are installed.
- name: Install engine and agent
  hosts: managers:workers
  strategy: linear
  become: true
  become_method: "{{ lookup('swarm.cluster.become_method') }}"
  gather_facts: false
  environment: "{{ command_environment | default({}) }}"
  any_errors_fatal: true
  vars_files: [vars/restore.yml]
  pre_tasks:
    - name: Check the plan
      ansible.builtin.assert:
        that: restore_objections | length == 0
        fail_msg: "{{ restore_objections | join('\n') }}"
        quiet: true
      run_once: true
      when: restore_agreed | length > 0 or not ansible_check_mode
      vars:
        restore_port: "{{ restore_agreed.variables.swarm_cluster_settings.data_path_port | default(4789) }}"
        restore_objections: >-
          {{ restore_agreed.refusals | default(['There is no plan; see the errors above.'])
             + ([] if swarm_cluster_settings.data_path_port | default(4789, true) | int == restore_port | int
                else ['Set data_path_port in swarm_cluster_settings to ' ~ restore_port ~ ', as in the backup.']) }}

    - name: Say that a restore would change the hosts
      ansible.builtin.debug:
        msg: A real run installs the hosts and restores the cluster.
      changed_when: true
      run_once: true
      when: ansible_check_mode

    - name: End a check run
      ansible.builtin.meta: end_play
      when: ansible_check_mode

    - name: Encrypt as the lost cluster did, and between public addresses
      ansible.builtin.set_fact:
        swarm_cluster_encryption: true
      when: swarm_cluster_encryption == 'auto' and restore_agreed.encrypted
  roles:
    - role: preflight
      preflight_leaves_address: true
    - role: paths
  tasks:
    - name: Check that the hosts are in no cluster
      ansible.builtin.import_tasks: tasks/restore_check.yml

    - name: Install the engine
      ansible.builtin.import_role:
        name: engine

    - name: Install the agent
      ansible.builtin.import_role:
        name: agent

    - name: Restore the cluster's state
      swarm.cluster.swarm_restore:
        state: restored
        hosts: "{{ restore_hosts }}"
        plan: "{{ restore_agreed }}"
        repository: "{{ swarm_backup_repository }}"
        keys: "{{ restore_keys }}"
        password: "{{ restore_password }}"
        advertise_addr: "{{ restore_host_facts.address }}"
        data_path_addr: "{{ ansible_facts['swarm_host']['data_path_address'] | default(omit, true) }}"
        listen_addr: "{{ swarm_cluster_settings.listen_addr | default(omit) }}"
        swarmctl: "{{ restore_swarmctl }}"
        timeout: 300
      when: inventory_hostname == restore_first
      register: restore_state

- name: Join the other hosts
  ansible.builtin.import_playbook: form_cluster.yml
  vars:
    form_hosts: "{{ 'all:!all' if ansible_check_mode else 'managers:workers' }}"
    form_restores: true  # the next play removes the old nodes

- name: Restore the volumes and turn the backups on
  hosts: "{{ 'all:!all' if ansible_check_mode else 'managers[0]' }}"
  strategy: linear
  become: true
  become_method: "{{ lookup('swarm.cluster.become_method') }}"
  gather_facts: false
  environment: "{{ command_environment | default({}) }}"
  vars_files: [vars/restore.yml]
  roles:
    - role: swarm
  tasks:
    - name: Restore the volumes and remove the old nodes
      ansible.builtin.include_tasks: tasks/recover_nodes.yml
      vars:
        recover_nodes: "{{ restore_state.lost | list }}"
        recover_successors: "{{ restore_state.lost }}"
        recover_agreed: "{{ restore_agreed }}"

    - name: Turn the backups on again
      swarm.cluster.swarm_restore:
        state: finished
        hosts: "{{ restore_hosts }}"
        plan: "{{ restore_agreed }}"
        repository: "{{ swarm_backup_repository }}"
        trial: "{{ swarm_restore_trial }}"
      register: restore_finished

    - name: Note the result
      ansible.builtin.set_fact:
        restore_done: "{{ restore_finished }}"

    - name: Read the cluster
      swarm.cluster.swarm_info:

    - name: Show the result
      ansible.builtin.debug:
        msg: "{{ restore_finished.lines }}"

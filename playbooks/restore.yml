---
# Restores a lost cluster from a backup on the first manager of the inventory (or -e swarm_restore_host=HOST):
#   ansible-playbook site.yml --skip-tags cluster
#   ansible-playbook playbooks/restore.yml -e swarm_backup_file=FILE -e swarm_backup_key_file=~/cluster.key
#   ansible-playbook site.yml
# The first command installs the agents, and the last one joins all other hosts. Hosts of the lost cluster must leave it
# first (docker swarm leave --force). Use `docker node rm` to remove nodes that do not come back. For a host with
# several addresses, set the one to advertise: -e swarm_restore_advertise_addr=ADDRESS.
# For a scheduled state backup, give swarm_backup_repository instead of swarm_backup_file.
- name: Check the inventory
  ansible.builtin.import_playbook: check_inventory.yml
  vars:
    check_needs: "{{ swarm_restore_host | default('managers[0]') }}"

- name: Collect the state backups that the hosts keep
  hosts: managers:workers
  strategy: linear
  become: true
  become_method: "{{ lookup('swarm.cluster.become_method') }}"
  gather_facts: false
  environment: "{{ command_environment | default({}) }}"
  roles:
    - role: swarm
  tasks:
    - name: Read this host's copy
      ansible.builtin.include_tasks: tasks/pack_state.yml
      when: swarm_backup_repository == 'cluster'

- name: Restore the cluster
  hosts: "{{ swarm_restore_host | default('managers[0]') }}"
  strategy: linear
  become: true
  become_method: "{{ lookup('swarm.cluster.become_method') }}"
  gather_facts: false
  environment: "{{ command_environment | default({}) }}"
  roles:
    - role: swarm
  vars:
    restore_swarmctl: "{{ swarm_agent_home }}/current/bin/swarmctl"
    restore_folder: "{{ swarm_snapshot_folder }}"
    restore_address: "{{ swarm_restore_advertise_addr }}"
  tasks:
    - name: Check that backup and key are given
      ansible.builtin.assert:
        that:
          - (swarm_backup_file | length > 0) != (swarm_backup_repository | length > 0)
          - swarm_backup_key_file | length > 0
        fail_msg: >-
          Set swarm_backup_file and swarm_backup_key_file to the backup and its key on the controller. For a scheduled
          state backup, set swarm_backup_repository instead of swarm_backup_file.
        quiet: true

    - name: Read the cluster membership of the host
      swarm.cluster.swarm_info:
      register: restore_state

    - name: Check that the host is not in a cluster
      ansible.builtin.assert:
        that: restore_state.local_state == 'inactive'
        fail_msg: >-
          {{ inventory_hostname }} is in a cluster ({{ restore_state.local_state }}). If that cluster is lost, first run
          this on the host: docker --context swarm swarm leave --force. That removes the host's tasks, and erases its copy
          of the cluster's services and secrets.
        quiet: true

    - name: Restore the backup and clean up
      block:
        # Pass the key in a file: every user on the host can read the arguments and environment of an Ansible command.
        - name: Copy the key to the host
          ansible.builtin.copy:
            src: "{{ swarm_backup_key_file | swarm.cluster.local_path }}"
            dest: "{{ restore_folder }}/snapshot.key"
            mode: "0600"
          no_log: true

        - name: Copy the backup to the host
          ansible.builtin.copy:
            src: "{{ swarm_backup_file | swarm.cluster.local_path }}"
            dest: "{{ restore_folder }}/restored.snapshot"
            mode: "0600"
          when: swarm_backup_file | length > 0

        - name: Take the backup from its repository
          ansible.builtin.include_tasks: tasks/fetch_state.yml
          when: swarm_backup_repository | length > 0

        - name: Create the cluster from the backup
          ansible.builtin.command:
            argv: "{{ [restore_swarmctl, 'state', 'restore', '--key-file', restore_folder ~ '/snapshot.key']
              + (['--advertise-addr', restore_address] if restore_address else [])
              + [restore_folder ~ '/restored.snapshot'] }}"
          changed_when: true
          register: restore_done
      always:
        - name: Remove key and backup from the host
          ansible.builtin.file:
            path: "{{ restore_folder }}/{{ item }}"
            state: absent
          loop: [snapshot.key, restored.snapshot, state-sources]

    - name: Show the cluster
      ansible.builtin.debug:
        msg: "{{ restore_fetched.stdout_lines | default([]) + restore_done.stdout_lines }}"

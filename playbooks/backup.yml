---
# Saves the cluster's state (services, networks, secrets, nodes, root, tokens) as one encrypted file on the controller:
#   ansible-playbook playbooks/backup.yml -e swarm_backup_key_file=~/cluster.key
# The key file holds a passphrase of at least 8 characters, such as the output of `openssl rand -base64 32`. Store it
# separately from the backup, which cannot be read without it. The backup does not include the contents of volumes.
# `swarmctl state set` makes such backups on a schedule.
- name: Find a manager
  ansible.builtin.import_playbook: find_manager.yml
  vars:
    manager_by_delegation: true

- name: Back up the cluster
  hosts: swarm_acting[0]
  strategy: linear
  become: true
  become_method: "{{ lookup('swarm.cluster.become_method') }}"
  gather_facts: false
  vars:
    asked_manager: "{{ groups['swarm_answering'][0] }}"
    backup_name: "{{ manager_cluster_id }}-{{ now(utc=true).strftime('%Y%m%dT%H%M%SZ') }}.snapshot"
    backup_folder: "{{ swarm_snapshot_folder }}"
  roles:
    - role: swarm
  tasks:
    - name: Check that a key is given
      ansible.builtin.assert:
        that: swarm_backup_key_file | length > 0
        fail_msg: Set swarm_backup_key_file to a file on the controller that holds a passphrase.
        quiet: true

    - name: Choose the name of the backup
      ansible.builtin.set_fact:
        backup_target: "{{ (swarm_backup_file or 'backups/' ~ backup_name) | expanduser | realpath }}"

    - name: Create the backup and clean up
      delegate_to: "{{ asked_manager }}"
      block:
        # Pass the key in a file: every user on the host can read the arguments and environment of an Ansible command.
        - name: Copy the key to the host
          ansible.builtin.copy:
            src: "{{ swarm_backup_key_file | swarm.cluster.local_path }}"
            dest: "{{ backup_folder }}/snapshot.key"
            mode: "0600"
          no_log: true

        - name: Write, encrypt and check the snapshot
          ansible.builtin.command:
            argv: ["{{ swarm_asked_swarmctl }}", state, save, --key-file, "{{ backup_folder }}/snapshot.key",
                   "{{ backup_folder }}/saved.snapshot"]
          changed_when: true

        - name: Fetch the backup
          ansible.builtin.fetch:
            src: "{{ backup_folder }}/saved.snapshot"
            dest: "{{ backup_target }}"
            flat: true
      always:
        - name: Remove key and snapshot from the host
          ansible.builtin.file:
            path: "{{ backup_folder }}/{{ item }}"
            state: absent
          loop: [snapshot.key, saved.snapshot]

    - name: Show where the backup is
      ansible.builtin.debug:
        msg: "The backup is in {{ backup_target }}."

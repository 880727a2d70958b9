---
# For recover.yml, if only workers are left. It fetches the newest state backup to one of them, and plans again.
# The backup stays there, encrypted, until the playbook's end.
- name: Read this host's copy of the state backups
  ansible.builtin.include_tasks: pack_state.yml
  when: swarm_backup_repository == 'cluster' and quorum_seen.report.NodeID | default('') | length > 0

- name: Fetch the state backup to the new manager
  when: inventory_hostname == quorum_plan.worker
  vars:
    restore_swarmctl: "{{ swarm_agent_home }}/current/bin/swarmctl"
    restore_folder: "{{ swarm_snapshot_folder }}"
  block:
    - name: Copy the password to the host
      ansible.builtin.copy:
        src: "{{ swarm_backup_key_file | swarm.cluster.local_path }}"
        dest: "{{ restore_folder }}/snapshot.key"
        mode: "0600"
      no_log: true

    - name: Take the backup from its repository
      ansible.builtin.include_tasks: fetch_state.yml

    - name: Read the backup, and look for its nodes
      swarm.cluster.swarm_quorum:
        backup: "{{ restore_folder }}/restored.snapshot"
        password: "{{ lookup('ansible.builtin.file', swarm_backup_key_file | swarm.cluster.local_path) }}"
      register: quorum_backup
  always:
    - name: Remove the password from the host
      ansible.builtin.file:
        path: "{{ restore_folder }}/{{ item }}"
        state: absent
      loop: [snapshot.key, state-sources]

- name: Plan the recovery from the state backup
  ansible.builtin.set_fact:
    quorum_plan: >-
      {{ dict(quorum_reports, **{quorum_plan.worker: hostvars[quorum_plan.worker].quorum_backup.report})
         | swarm.cluster.quorum_plan(quorum_addresses, quorum_agreed | default({})) }}
  when: hostvars[quorum_plan.worker].quorum_backup.report is defined

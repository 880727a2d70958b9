---
# Reads a host's copy of the state backups into `restore_copy`. It stays encrypted, and the host gets no password.
- name: Pack the state backups
  ansible.builtin.command:
    argv: ["{{ swarm_agent_home }}/current/bin/swarmctl", state, pack, "{{ swarm_snapshot_folder }}/state.zip"]
  changed_when: false
  failed_when: false  # fetch_state.yml names the hosts that gave no answer
  ignore_unreachable: true
  register: restore_packed

- name: Read the packed backups and clean up
  when: "'state.zip' in restore_packed.stdout | default('')"
  block:
    - name: Read the packed backups
      ansible.builtin.slurp:
        src: "{{ swarm_snapshot_folder }}/state.zip"
      register: restore_copy
      no_log: true
  always:
    - name: Remove the packed backups
      ansible.builtin.file:
        path: "{{ swarm_snapshot_folder }}/state.zip"
        state: absent
      changed_when: false

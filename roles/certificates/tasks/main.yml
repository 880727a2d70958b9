---
- name: Check your own root certificate
  ansible.builtin.import_tasks: root.yml

- name: Let only root read the folder with the keys
  ansible.builtin.file:
    path: "{{ swarm_state_dir }}"
    state: directory
    owner: root
    group: root
    mode: "0700"

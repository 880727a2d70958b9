---
- name: Install the cluster
  ansible.builtin.import_playbook: swarm.cluster.site

- name: Run the applications
  ansible.builtin.import_playbook: apps.yml

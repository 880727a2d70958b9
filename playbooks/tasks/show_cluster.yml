---
- name: Read the cluster
  swarm.cluster.swarm_info:
    services: true
  register: shown_cluster

- name: Show the cluster
  ansible.builtin.debug:
    msg: "{{ (shown_cluster | swarm.cluster.cluster_text(asked_manager | default(inventory_hostname))).splitlines() }}"

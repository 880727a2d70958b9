---
# Tells the command swarm which of `chosen_hosts` are in a cluster.
- name: Check the new servers
  hosts: "{{ chosen_hosts | default('all:!all') }}"
  become: true
  gather_facts: false
  tasks:
    - name: Read the cluster membership of the new servers
      swarm.cluster.swarm_info:
      check_mode: true
      register: membership
      failed_when: membership is failed and not membership.leaderless | default(false)  # such a manager is a member

    - name: Note the membership
      ansible.builtin.set_fact:
        is_member: >-
          {{ membership.local_state | default('pending') not in ['absent', 'inactive'] and not membership.clone | default(false) }}

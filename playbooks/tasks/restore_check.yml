---
# Runs on all new hosts, after the role preflight. It describes them for swarm_restore, and refuses members of a cluster.
- name: Check that the run has all hosts
  ansible.builtin.assert:
    that: groups['managers'] | union(groups['workers'] | default([])) | difference(ansible_play_hosts) | length == 0
    fail_msg: A restore needs all hosts of the inventory. Remove the lost ones from it, and leave out --limit.
    quiet: true
  run_once: true

- name: Read the cluster membership of every host
  swarm.cluster.swarm_info:
  check_mode: true
  register: restore_member
  failed_when: restore_member is failed and not restore_member.leaderless | default(false)  # it is a member

- name: Describe the hosts
  ansible.builtin.set_fact:
    restore_host_facts:
      name: "{{ inventory_hostname }}"
      hostname: "{{ ansible_facts['swarm_host']['hostname'] }}"
      address: "{{ paths_plan.chosen[inventory_hostname] | default(ansible_facts['swarm_host']['address']) }}"
      reached: "{{ ansible_host | default(inventory_hostname) }}"
      manager: "{{ 'managers' in group_names }}"
      router: "{{ swarm_router | bool }}"
      floating: "{{ swarm_router_address or '' }}"
      local_state: "{{ restore_member.local_state | default('pending') }}"
      node_id: "{{ restore_member.node_id | default('unknown') }}"

- name: Check that the hosts are in no cluster
  swarm.cluster.swarm_restore:
    state: checked
    hosts: "{{ restore_hosts }}"
  delegate_to: "{{ restore_first }}"
  run_once: true
  register: restore_checked

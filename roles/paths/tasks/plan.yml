---
- name: Read the nodes from managers outside of this run
  swarm.cluster.swarm_info:
  delegate_to: "{{ item }}"
  loop: >-
    {{ [] if paths_facts.values() | map(attribute='membership.nodes', default=[]) | select | list
       else groups['managers'] | default([]) | difference(ansible_play_hosts_all) }}
  run_once: true
  check_mode: true  # a manager may have no agent yet
  ignore_errors: true
  ignore_unreachable: true
  register: paths_outside

- name: Plan the paths between the hosts
  ansible.builtin.set_fact:
    paths_plan: "{{ paths_facts | swarm.cluster.path_plan(paths_settings) }}"
    paths_run: "{{ now(utc=true).timestamp() }}"  # late probes of another run do not count
  run_once: true

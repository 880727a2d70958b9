---
- name: Read facts about the host
  swarm.cluster.swarm_host_facts:
    address: "{{ swarm_cluster_address }}"
    reached_by: "{{ swarm_cluster_ssh_address | default('') or ansible_host | default('') }}"
    data_path_address: "{{ swarm_cluster_data_path_address }}"
    alone: "{{ groups['managers'] | default([]) | union(groups['workers'] | default([])) | length == 1 }}"
    address_is_open: "{{ preflight_leaves_address | default(false) }}"
    manager: "{{ 'managers' in group_names }}"
    router: "{{ swarm_router }}"
    router_address: "{{ swarm_router_address or '' }}"
    engine_options: "{{ swarm_engine_daemon_options }}"
    controller_time: "{{ '%s' | ansible.builtin.strftime }}"

- name: Check that all hosts meet the requirements
  ansible.builtin.assert:
    that: preflight_findings | length == 0
    fail_msg: "{{ preflight_findings | swarm.cluster.findings_text }}"
    quiet: true
  run_once: true
  any_errors_fatal: true
  vars:
    preflight_findings: "{{ preflight_subnets.facts | swarm.cluster.all_findings(swarm_preflight_accept) }}"

- name: Check that the agent is not too old for the cluster
  ansible.builtin.assert:
    that: preflight_level | length == 0
    fail_msg: "{{ preflight_level }}"
    quiet: true
  run_once: true
  any_errors_fatal: true
  vars:
    preflight_level: "{{ preflight_facts | swarm.cluster.level_refusal(swarm_agent_archive or role_path ~ '/../../agent') }}"

- name: Check your own root certificate
  ansible.builtin.import_role:
    name: certificates
    tasks_from: root
  tags: [certificates]

- name: Show that only this machine becomes a cluster
  ansible.builtin.debug:
    msg: >-
      The inventory {{ ansible_inventory_sources | default([]) | join(', ') }} has only this machine, which becomes a
      cluster of one host. To use other hosts, choose their inventory with -i.
  run_once: true
  when:
    - groups['managers'] | default([]) | union(groups['workers'] | default([])) == ['localhost']
    - not ansible_facts['swarm_host']['agent']

- name: Show what happens to running containers
  ansible.builtin.debug:
    msg: "{{ preflight_facts | swarm.cluster.containers_text }}"
  run_once: true
  when: preflight_facts | swarm.cluster.containers_text | length > 0

- name: Warn about container traffic on public networks
  ansible.builtin.debug:
    msg: "{{ preflight_facts | swarm.cluster.public_text }}"
  run_once: true
  when: preflight_facts | swarm.cluster.public_text | length > 0

- name: Warn about cluster networks that overlap the hosts' own
  ansible.builtin.debug:
    msg: "{{ preflight_subnets.warnings }}"
  run_once: true
  when: preflight_subnets.warnings | length > 0

- name: Warn about the number of managers
  ansible.builtin.debug:
    msg: "{{ groups['managers'] | default([]) | length | swarm.cluster.manager_warning }}"
  run_once: true
  when: (groups['managers'] | default([]) | length | swarm.cluster.manager_warning) | length > 0

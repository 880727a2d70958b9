---
- name: Read facts about the host
  ansible.builtin.import_tasks: facts.yml

- name: Read the feature level from managers outside of this run
  swarm.cluster.swarm_info:
  delegate_to: "{{ item }}"
  loop: "{{ groups['managers'] | default([]) | difference(ansible_play_hosts_all + groups['replace_leaving'] | default([])) }}"
  run_once: true
  check_mode: true  # a manager may have no agent yet
  ignore_errors: true  # a failure has the level too
  ignore_unreachable: true
  register: preflight_outside

- name: Check the feature levels
  ansible.builtin.import_tasks: level.yml

# `hostvars` lacks the role's defaults, so it tells a forgotten variable from an order.
- name: Keep a router that the inventory does not mention  # noqa: var-naming[no-role-prefix]
  ansible.builtin.set_fact:
    swarm_router: true
    swarm_router_address: >-
      {{ hostvars[inventory_hostname].swarm_router_address
         | default(ansible_facts['swarm_host']['floating']['installed'] | default('')) }}
  when:
    - ansible_facts['swarm_host']['has_router'] | default(false)
    - "'swarm_router' not in hostvars[inventory_hostname] and not swarm_exact | bool"

# The other checks need Python. So it is the one thing that this role installs.
- name: Install the distribution's Python if nothing else is wrong
  ansible.builtin.include_tasks:
    file: python.yml
    apply:
      tags: [always]
  when:
    - ansible_facts['swarm_host']['findings'] | selectattr('command', 'defined') | list | length > 0
    - not ansible_check_mode and 'preflight' not in ansible_run_tags
    - preflight_findings.values() | flatten | rejectattr('command', 'defined') | list | length == 0

- name: Check that all hosts meet the requirements
  ansible.builtin.assert:
    that: preflight_findings | length == 0
    fail_msg: "{{ preflight_findings | swarm.cluster.findings_text }}"
    quiet: true
  run_once: true
  any_errors_fatal: true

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

- name: Warn about cluster networks that overlap the hosts' own
  ansible.builtin.debug:
    msg: "{{ preflight_subnets.warnings }}"
  run_once: true
  when: preflight_subnets.warnings | length > 0

- name: Warn about the number of managers
  ansible.builtin.debug:
    msg: "{{ preflight_managers | length | swarm.cluster.manager_warning }}"
  run_once: true
  when: (preflight_managers | length | swarm.cluster.manager_warning) | length > 0
  vars:
    preflight_managers: "{{ groups['managers'] | default([]) | difference(groups['replace_leaving'] | default([])) }}"

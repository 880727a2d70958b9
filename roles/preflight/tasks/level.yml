---
- name: Check that neither the cluster nor the agent is too old
  ansible.builtin.assert:
    that: preflight_level | length == 0
    fail_msg: "{{ preflight_level }}"
    quiet: true
  run_once: true
  any_errors_fatal: true
  vars:
    preflight_managers: "{{ preflight_outside.results | default([]) | map('combine', {'manager': true}) | list }}"
    preflight_level: >-
      {{ preflight_facts | combine(dict(preflight_managers | map(attribute='item') | zip(preflight_managers)))
         | swarm.cluster.level_refusal(swarm_agent_archive or role_path ~ '/../../agent') }}

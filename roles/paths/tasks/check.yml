---
- name: Probe the paths
  ansible.builtin.import_tasks: probe.yml

- name: Judge the paths
  run_once: true
  vars:
    paths_found: >-
      {{ paths_reports | swarm.cluster.path_findings(paths_plan, paths_facts, paths_opening, swarm_preflight_accept) }}
  block:
    - name: Check that the hosts reach each other
      ansible.builtin.assert:
        that: paths_found.problems | length == 0
        fail_msg: "{{ (paths_found.problems + ['No new host has joined.']) | join('\n') }}"
        quiet: true
      any_errors_fatal: true

    - name: Warn about the paths between the hosts
      ansible.builtin.debug:
        msg: "{{ paths_plan.notes + paths_found.warnings }}"
      when: (paths_plan.notes + paths_found.warnings) | length > 0

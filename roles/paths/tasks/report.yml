---
# For playbooks/netcheck.yml: probes all pairs of hosts, shows a table, and changes nothing.
- name: Plan the paths
  ansible.builtin.import_tasks: plan.yml

- name: Find out which addresses reach each other
  ansible.builtin.include_tasks: survey.yml
  when: paths_plan.needs_survey

- name: Probe the paths
  ansible.builtin.import_tasks: probe.yml

- name: Show the results
  ansible.builtin.debug:
    msg: "{{ paths_reports | swarm.cluster.netcheck_text(paths_plan.managers) + paths_plan.notes }}"
  run_once: true

- name: Check that nothing is blocked
  ansible.builtin.assert:
    that: paths_reports | swarm.cluster.netcheck_findings(paths_plan.managers) | length == 0
    fail_msg: >-
      {{ (['The network between the hosts blocks something that a cluster needs; see above.']
          + (paths_reports | swarm.cluster.path_findings(paths_plan, paths_facts)).problems) | join(paths_newline) }}
    quiet: true
  run_once: true
  vars:
    paths_newline: "\n"

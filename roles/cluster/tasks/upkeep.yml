---
- name: Set the default backups
  swarm.cluster.swarm_default_backups:
    state: "{{ swarm_default_backups.state | default(omit) }}"
    password: "{{ swarm_default_backups.password | default(omit) }}"
    keep: "{{ swarm_default_backups.keep | default(omit) }}"
    timezone: "{{ swarm_default_backups.timezone | default(omit) }}"
  delegate_to: "{{ cluster_plan.seed | default(groups['managers'][0]) }}"
  run_once: true
  when: swarm_default_backups | length > 0

- name: Set the daily check for newer images
  swarm.cluster.swarm_image_checks:
    enabled: "{{ swarm_image_checks.enabled }}"
  delegate_to: "{{ cluster_plan.seed | default(groups['managers'][0]) }}"
  run_once: true
  when: swarm_image_checks | length > 0

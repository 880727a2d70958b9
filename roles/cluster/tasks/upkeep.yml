---
# Without the variable, only a new cluster changes. It stays new until this task succeeds.
- name: Set the default backups
  swarm.cluster.swarm_default_backups:
    state: "{{ swarm_default_backups.state | default(omit) }}"
    password: "{{ swarm_default_backups.password | default(omit) }}"
    state_password: "{{ swarm_default_backups.state_password | default(swarm_offsite.password) | default(omit) }}"
    password_folder: "{{ swarm_cluster_password_folder | swarm.cluster.local_path }}"
    only_new_cluster: "{{ swarm_default_backups | length == 0 }}"
    keep: "{{ swarm_default_backups.keep | default(omit) }}"
    timezone: "{{ swarm_default_backups.timezone | default(omit) }}"
  delegate_to: "{{ cluster_plan.seed | default(groups['managers'][0]) }}"
  run_once: true
  register: cluster_backups

- name: Show where the passwords are
  ansible.builtin.debug:
    msg: "{{ cluster_backups.notice }}"
  run_once: true
  when: cluster_backups.notice | default([]) | length > 0

- name: Set the daily check for newer images
  swarm.cluster.swarm_image_checks:
    enabled: "{{ swarm_image_checks.enabled }}"
  delegate_to: "{{ cluster_plan.seed | default(groups['managers'][0]) }}"
  run_once: true
  when: swarm_image_checks | length > 0

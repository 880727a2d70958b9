---
- name: End a check, which cannot see the cluster after the repair
  ansible.builtin.fail:
    msg: >-
      A real run first installs the agent again on {{ ansible_play_hosts | join(', ') }}. The check cannot go on without
      these agents.
  run_once: true
  when: ansible_check_mode

- name: Wait until the repaired agents are in the cluster
  swarm.cluster.swarm_info:
  register: upgrade_repaired
  until: upgrade_repaired.local_state | default('pending') != 'pending'
  retries: "{{ [swarm_upgrade_timeout | int // 20, 3] | max }}"
  delay: 5

- name: Check that no repaired manager is locked
  ansible.builtin.assert:
    that: upgrade_repaired.local_state != 'locked'
    fail_msg: >-
      The agent of {{ inventory_hostname }} runs again, but autolock has locked it. Run this there, and then upgrade again:
      docker --context swarm swarm unlock
    quiet: true

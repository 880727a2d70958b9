---
# Runs after the hosts have joined, so that the first state backup reaches a second host.
- name: Set the off-site copy
  swarm.cluster.swarm_offsite:
    state: "{{ swarm_offsite.state | default(omit) }}"
    repository: "{{ swarm_offsite.repository | default(omit) }}"
    keys: "{{ swarm_offsite.get('keys', omit) }}"  # .keys is a method
    password: "{{ swarm_offsite.password | default(omit) }}"
    wait_timeout: "{{ swarm_offsite.wait_timeout | default(omit) }}"
  delegate_to: "{{ cluster_plan.seed | default(groups['managers'][0]) }}"
  run_once: true
  when: swarm_offsite | length > 0

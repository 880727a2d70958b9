---
# For restore_plan.yml and restore_steps.yml. The command swarm gives plan, keys and password as extra variables.
restore_first: "{{ groups['managers'][0] }}"
restore_swarmctl: "{{ swarm_agent_home }}/current/bin/swarmctl"
restore_agreed: "{{ hostvars[restore_first].restore_plan | default({}) }}"
restore_keys: "{{ swarm_backup_access_file and lookup('ansible.builtin.file', swarm_backup_access_file | swarm.cluster.local_path) }}"
restore_password: >-
  {{ swarm_backup_key_file and lookup('ansible.builtin.file', swarm_backup_key_file | swarm.cluster.local_path) | b64encode }}
restore_hosts: "{{ (groups['managers'] + groups['workers'] | default([])) | unique | map('extract', hostvars, 'restore_host_facts') | list }}"

---
paths_facts: >-
  {{ dict(ansible_play_hosts | zip(ansible_play_hosts | map('extract', hostvars, ['ansible_facts', 'swarm_host']))) }}

paths_ports:
  manager: "{{ swarm_cluster_settings.listen_addr | default('') | string | regex_findall(':([0-9]+)$') | first | default(2377) }}"
  gossip: "{{ swarm_agent_settings.gossip_port | default(7946) }}"
  vxlan: "{{ swarm_cluster_settings.data_path_port | default(4789, true) }}"

paths_settings:
  managers: "{{ groups['managers'] | default([]) }}"
  nodes: "{{ paths_outside.results | default([]) | map(attribute='nodes', default=[]) | flatten }}"
  lost: "{{ ansible_play_hosts_all | difference(ansible_play_hosts) }}"
  all_pairs: "{{ paths_all_pairs | default(false) }}"
  outside_addresses: >-
    {{ dict(ansible_play_hosts | zip(ansible_play_hosts | map('extract', hostvars) | map(attribute='ansible_host', default=''))) }}
  ports: "{{ paths_ports }}"
  encryption: "{{ swarm_cluster_encryption }}"
  stored_encryption: "{{ paths_outside.results | default([]) | map(attribute='encryption', default='') | list }}"

# A new host probes all others. A member probes only the new ones.
paths_peers: >-
  {{ paths_plan.peers if inventory_hostname in paths_plan.new
     else paths_plan.new | combine({inventory_hostname: paths_plan.addresses[inventory_hostname]}) }}

# The results of the hosts that have probed.
paths_probers: "{{ ansible_play_hosts | select('in', paths_plan.peers) | list }}"
paths_reports: "{{ dict(paths_probers | zip(paths_probers | map('extract', hostvars, ['paths_probed', 'report']))) }}"

# In check mode, the hosts whose firewall is still closed.
paths_opening: >-
  {{ ansible_play_hosts | map('extract', hostvars) | selectattr('paths_opened.changed', 'defined')
     | selectattr('paths_opened.changed') | map(attribute='inventory_hostname') | list if ansible_check_mode else [] }}

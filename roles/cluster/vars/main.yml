---
# The state that each host reports. This includes managers outside of this run (excluded by --limit, or unreachable).
cluster_states: >-
  {{ dict(ansible_play_hosts | zip(ansible_play_hosts | map('extract', hostvars, 'cluster_state')))
     | combine(dict((cluster_absent_managers.results | default([])) | map(attribute='item')
       | zip(cluster_absent_managers.results | default([])))) }}

# The workers outside of this run that are in a cluster. They are asked only if no manager is.
cluster_other_members: >-
  {%- set found = cluster_absent_workers.results | default([]) | selectattr('node_id', 'defined') | selectattr('node_id') | list -%}
  {{ dict(found | map(attribute='item') | zip(found)) }}

# The node settings of each host, from the inventory.
cluster_nodes: "{{ ansible_play_hosts | swarm.cluster.node_settings(hostvars) }}"

# The address at which each host receives the containers' traffic.
cluster_data_paths: >-
  {%- set found = [] -%}
  {%- for host in ansible_play_hosts -%}
  {%- set facts = hostvars[host]['ansible_facts']['swarm_host'] | default({}) -%}
  {%- set _ = found.append(paths_plan.data_paths[host] | default(facts.data_path_address | default('') or facts.address | default(''))) -%}
  {%- endfor -%}
  {{ found | select | list }}

# Your own root certificate and its key, or "".
cluster_root_cert: "{{ swarm_certificates_root_cert and lookup('ansible.builtin.file', swarm_certificates_root_cert | swarm.cluster.local_path) }}"
cluster_root_key: "{{ swarm_certificates_root_key and lookup('ansible.builtin.file', swarm_certificates_root_key | swarm.cluster.local_path) }}"

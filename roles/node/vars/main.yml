---
# The id of this host's node. It is empty until the host is in the cluster.
node_id: >-
  {{ (cluster_founded if inventory_hostname == cluster_plan.seed
      else node_joined_manager | default({}) if 'managers' in group_names else node_joined_worker | default({})).node_id
     | default(cluster_state.node_id, true) }}

# The role paths may have seen that the others reach another address than the first choice.
node_address: "{{ paths_plan.chosen[inventory_hostname] | default(ansible_facts['swarm_host']['address']) }}"

# Where the managers listen. A manager that has just moved may still be listed at its old address, so add its current one.
node_managers: "{{ (node_token.remote_addrs + ([node_seed_addr] if node_seed_host and node_token.remote_addrs else [])) | unique }}"
node_seed_host: >-
  {{ paths_plan.chosen[cluster_plan.seed] | default(hostvars[cluster_plan.seed]['ansible_facts']['swarm_host']['address']) | default('') }}
node_seed_addr: >-
  {{ '[' ~ node_seed_host ~ ']' if ':' in node_seed_host else node_seed_host }}:{{ node_token.remote_addrs[0] | split(':') | last }}

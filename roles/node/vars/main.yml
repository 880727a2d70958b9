---
# The id of this host's node. It is empty until the host is in the cluster.
node_id: >-
  {{ (cluster_founded if inventory_hostname == cluster_plan.seed
      else node_joined_manager | default({}) if 'managers' in group_names else node_joined_worker | default({})).node_id
     | default(cluster_state.node_id, true) }}

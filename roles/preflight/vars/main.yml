---
# The facts of all hosts, by name.
preflight_facts: >-
  {{ dict(ansible_play_hosts | zip(ansible_play_hosts | map('extract', hostvars, ['ansible_facts', 'swarm_host']))) }}

# The same facts with findings about subnets, and the warnings about them.
preflight_subnets: >-
  {{ preflight_facts | swarm.cluster.subnet_report(
       swarm_cluster_settings.default_addr_pool | default(swarm_cluster_address_pools),
       swarm_cluster_settings.subnet_size | default(swarm_cluster_subnet_size)) }}

# The findings that the user has not accepted, by host.
preflight_findings: "{{ preflight_subnets.facts | swarm.cluster.all_findings(swarm_preflight_accept) }}"

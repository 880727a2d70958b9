---
- name: Read facts about the host
  swarm.cluster.swarm_host_facts:
    address: "{{ swarm_cluster_address }}"
    reached_by: "{{ swarm_cluster_ssh_address | default('') or ansible_host | default('') }}"
    data_path_address: "{{ swarm_cluster_data_path_address }}"
    alone: "{{ groups['managers'] | default([]) | union(groups['workers'] | default([])) | length == 1 }}"
    address_is_open: "{{ preflight_leaves_address | default(false) }}"
    install_only: "{{ preflight_install_only | default(false) }}"
    manager: "{{ 'managers' in group_names }}"
    router: "{{ swarm_router }}"
    router_address: "{{ swarm_router_address or '' }}"
    engine_options: "{{ swarm_engine_daemon_options }}"
    engine_exact: "{{ swarm_exact }}"
    engine_packages: "{{ swarm_engine_packages }}"
    tools: "{{ swarm_agent_tools }}"
    encryption: "{{ omit if swarm_cluster_encryption == 'auto' else swarm_cluster_encryption }}"
    agent_home: "{{ swarm_agent_home }}"
    controller_time: "{{ '%s' | ansible.builtin.strftime }}"

---
# Plans the membership of all hosts, and creates the cluster or updates its settings.
- name: Read the cluster membership of every host
  swarm.cluster.swarm_info:
  register: cluster_state

- name: Read the membership of managers outside of this run
  swarm.cluster.swarm_info:
  delegate_to: "{{ item }}"
  loop: "{{ groups['managers'] | difference(ansible_play_hosts) }}"
  run_once: true
  # The plan handles managers that do not answer. With run_once, Ansible needs both keywords to continue.
  ignore_errors: true
  ignore_unreachable: true
  register: cluster_absent_managers

- name: Look for a cluster on workers outside of this run
  swarm.cluster.swarm_info:
  delegate_to: "{{ item }}"
  loop: >-
    {{ [] if cluster_states.values() | map(attribute='control_available', default=false) is any
       else groups['workers'] | default([]) | difference(ansible_play_hosts) }}
  run_once: true
  check_mode: true  # a worker may have no agent yet
  ignore_errors: true
  ignore_unreachable: true
  register: cluster_absent_workers

# Use a fact, because it is computed once. A variable would be computed again for each host and task.
- name: Plan which host creates the cluster and which hosts join it
  ansible.builtin.set_fact:
    cluster_plan: "{{ cluster_states | combine(cluster_other_members) | swarm.cluster.membership_plan(groups['managers'], cluster_nodes) }}"
  run_once: true

- name: Check that all hosts belong to one cluster
  ansible.builtin.assert:
    that: cluster_plan.problem == ''
    fail_msg: "{{ cluster_plan.problem }}"
    quiet: true
  run_once: true
  any_errors_fatal: true

- name: Create the cluster or update its settings
  swarm.cluster.swarm_cluster:
    advertise_addr: >-
      {{ paths_plan.chosen[cluster_plan.seed] | default(hostvars[cluster_plan.seed]['ansible_facts']['swarm_host']['address']) | default(omit) }}
    data_path_addr: "{{ hostvars[cluster_plan.seed]['ansible_facts']['swarm_host']['data_path_address'] | default(omit, true) }}"
    default_addr_pool: "{{ swarm_cluster_settings.default_addr_pool | default(swarm_cluster_address_pools) }}"
    subnet_size: "{{ swarm_cluster_settings.subnet_size | default(swarm_cluster_subnet_size) }}"
    signing_ca_cert: "{{ swarm_cluster_settings.signing_ca_cert | default(cluster_root_cert) or omit }}"
    signing_ca_key: "{{ swarm_cluster_settings.signing_ca_key | default(cluster_root_key) or omit }}"
    cert_expiry: "{{ swarm_cluster_settings.cert_expiry | default(swarm_certificates_expiry) or omit }}"
    cluster_id: "{{ swarm_cluster_settings.cluster_id | default(omit) }}"
    listen_addr: "{{ swarm_cluster_settings.listen_addr | default(omit) }}"
    data_path_port: "{{ swarm_cluster_settings.data_path_port | default(omit) }}"
    external_cas: "{{ swarm_cluster_settings.external_cas | default(omit) }}"
    log_driver: "{{ swarm_cluster_settings.log_driver | default(omit) }}"
    log_options: "{{ swarm_cluster_settings.log_options | default(omit) }}"
    task_history_limit: "{{ swarm_cluster_settings.task_history_limit | default(omit) }}"
    snapshot_interval: "{{ swarm_cluster_settings.snapshot_interval | default(omit) }}"
    keep_old_snapshots: "{{ swarm_cluster_settings.keep_old_snapshots | default(omit) }}"
    log_entries_for_slow_followers: "{{ swarm_cluster_settings.log_entries_for_slow_followers | default(omit) }}"
    encryption: "{{ omit if swarm_cluster_encryption == 'auto' else swarm_cluster_encryption }}"
    host_addresses: "{{ cluster_data_paths }}"
    heartbeat: "{{ swarm_cluster_settings.heartbeat | default(omit) }}"
    autolock: "{{ swarm_cluster_settings.autolock | default(omit) }}"
    election_tick: "{{ swarm_cluster_settings.election_tick | default(omit) }}"
    heartbeat_tick: "{{ swarm_cluster_settings.heartbeat_tick | default(omit) }}"
    labels: "{{ swarm_cluster_settings.labels | default(omit) }}"
    access_log: "{{ swarm_cluster_settings.access_log | default(omit) }}"
    acme_ca: "{{ swarm_cluster_settings.acme_ca | default(omit) }}"
    acme_contact: "{{ swarm_cluster_settings.acme_contact | default(omit) }}"
    acme_directory: "{{ swarm_cluster_settings.acme_directory | default(omit) }}"
    acme_dns_domains: "{{ swarm_cluster_settings.acme_dns_domains | default(omit) }}"
    acme_dns_options: "{{ swarm_cluster_settings.acme_dns_options | default(omit) }}"
    acme_dns_provider: "{{ swarm_cluster_settings.acme_dns_provider | default(omit) }}"
    acme_dns_resolvers: "{{ swarm_cluster_settings.acme_dns_resolvers | default(omit) }}"
    acme_dns_wait: "{{ swarm_cluster_settings.acme_dns_wait | default(omit) }}"
    acme_eab_id: "{{ swarm_cluster_settings.acme_eab_id | default(omit) }}"
    acme_eab_key: "{{ swarm_cluster_settings.acme_eab_key | default(omit) }}"
    check_names: "{{ swarm_cluster_settings.check_names | default(omit) }}"
    keep_moved_volumes: "{{ swarm_cluster_settings.keep_moved_volumes | default(omit) }}"
    local_ca: "{{ swarm_cluster_settings.local_ca | default(omit) }}"
    managed_volumes: "{{ swarm_cluster_settings.managed_volumes | default(omit) }}"
    notify: "{{ swarm_cluster_settings.notify | default(omit) }}"
    notify_after: "{{ swarm_cluster_settings.notify_after | default(omit) }}"
    notify_name: "{{ swarm_cluster_settings.notify_name | default(omit) }}"
    proxy_protocol: "{{ swarm_cluster_settings.proxy_protocol | default(omit) }}"
    trusted_proxies: "{{ swarm_cluster_settings.trusted_proxies | default(omit) }}"
    wait_timeout: "{{ swarm_cluster_settings.wait_timeout | default(swarm_cluster_wait_timeout) }}"
  delegate_to: "{{ cluster_plan.seed }}"
  run_once: true
  register: cluster_founded

- name: List the hosts that have to join or whose node differs from the inventory
  ansible.builtin.add_host:
    name: "{{ item }}"
    groups: [cluster_differing]
  loop: "{{ cluster_plan.differing }}"
  changed_when: false
  run_once: true

---
# Written by docs/variables.py from vars/main.yml.
# The lookup tests whether an old name is set. The filter `default` would also hide a mistake in its value.
swarm_engine_packages: >-
  {{ engine_packages if q("ansible.builtin.varnames", "^engine_packages$")
     else {"debian": ["docker.io"], "rhel": ["docker-ce", "docker-ce-cli", "containerd.io"]} }}
swarm_engine_version: >-
  {{ engine_version if q("ansible.builtin.varnames", "^engine_version$")
     else "" }}
swarm_engine_daemon_options: >-
  {{ engine_daemon_options if q("ansible.builtin.varnames", "^engine_daemon_options$")
     else {} }}
swarm_engine_context: >-
  {{ engine_context if q("ansible.builtin.varnames", "^engine_context$")
     else "swarm" }}
swarm_agent_home: >-
  {{ agent_home if q("ansible.builtin.varnames", "^agent_home$")
     else "/opt/swarm-agent" }}
swarm_agent_settings: >-
  {{ agent_settings if q("ansible.builtin.varnames", "^agent_settings$")
     else {} }}
swarm_agent_page: ""
swarm_agent_archive: >-
  {{ agent_archive if q("ansible.builtin.varnames", "^agent_archive$")
     else "" }}
swarm_agent_tools: ["rsync", "restic", "ssh", "tar", "gzip", "git", "buildx"]
swarm_backup_folders: ["/var/backups", "/mnt"]
swarm_unlock_key: ""
swarm_router: false
swarm_router_address: ""
swarm_router_firewall: true
swarm_router_notice: 0
swarm_certificates_root_cert: >-
  {{ certificates_root_cert if q("ansible.builtin.varnames", "^certificates_root_cert$")
     else "" }}
swarm_certificates_root_key: >-
  {{ certificates_root_key if q("ansible.builtin.varnames", "^certificates_root_key$")
     else "" }}
swarm_certificates_expiry: >-
  {{ certificates_expiry if q("ansible.builtin.varnames", "^certificates_expiry$")
     else "90d" }}
swarm_certificates_state_dir: >-
  {{ certificates_state_dir if q("ansible.builtin.varnames", "^certificates_state_dir$")
     else "" }}
swarm_cluster_address: >-
  {{ cluster_address if q("ansible.builtin.varnames", "^cluster_address$")
     else "" }}
swarm_cluster_ssh_address: ""
swarm_cluster_data_path_address: ""
swarm_firewall: true
swarm_cluster_node_labels: >-
  {{ cluster_node_labels if q("ansible.builtin.varnames", "^cluster_node_labels$")
     else {} }}
swarm_cluster_node_availability: >-
  {{ cluster_node_availability if q("ansible.builtin.varnames", "^cluster_node_availability$")
     else "" }}
swarm_cluster_settings: >-
  {{ cluster_settings if q("ansible.builtin.varnames", "^cluster_settings$")
     else {} }}
swarm_offsite: {}
swarm_default_backups: {}
swarm_image_checks: {}
swarm_cluster_address_pools: >-
  {{ cluster_address_pools if q("ansible.builtin.varnames", "^cluster_address_pools$")
     else [] }}
swarm_cluster_subnet_size: >-
  {{ cluster_subnet_size if q("ansible.builtin.varnames", "^cluster_subnet_size$")
     else 24 }}
swarm_cluster_encryption: "auto"
swarm_cluster_wait_timeout: >-
  {{ cluster_wait_timeout if q("ansible.builtin.varnames", "^cluster_wait_timeout$")
     else 180 }}
swarm_preflight_accept: >-
  {{ preflight_accept if q("ansible.builtin.varnames", "^preflight_accept$")
     else [] }}
swarm_node: >-
  {{ node if q("ansible.builtin.varnames", "^node$")
     else "" }}
swarm_availability: >-
  {{ availability if q("ansible.builtin.varnames", "^availability$")
     else "drain" }}
swarm_drain_timeout: >-
  {{ drain_timeout if q("ansible.builtin.varnames", "^drain_timeout$")
     else 300 }}
swarm_replacement: ""
swarm_abandon_volumes: false
swarm_allow_mix: false
swarm_drop_writes: false
swarm_drain_accept: []
swarm_reboot_hosts: []
swarm_reboot_if_needed: false
swarm_reboot_accept: []
swarm_reboot_ignore_services: []
swarm_reboot_timeout: 600
swarm_upgrade_serial: "1"
swarm_upgrade_drain: >-
  {{ upgrade_drain if q("ansible.builtin.varnames", "^upgrade_drain$")
     else false }}
swarm_upgrade_engine_version: >-
  {{ upgrade_engine_version if q("ansible.builtin.varnames", "^upgrade_engine_version$")
     else "" }}
swarm_upgrade_engine_packages: >-
  {{ upgrade_engine_packages if q("ansible.builtin.varnames", "^upgrade_engine_packages$")
     else [] }}
swarm_upgrade_ignore_services: >-
  {{ upgrade_ignore_services if q("ansible.builtin.varnames", "^upgrade_ignore_services$")
     else [] }}
swarm_upgrade_since: ""
swarm_upgrade_timeout: >-
  {{ upgrade_timeout if q("ansible.builtin.varnames", "^upgrade_timeout$")
     else 300 }}
swarm_backup_key_file: >-
  {{ backup_key_file if q("ansible.builtin.varnames", "^backup_key_file$")
     else "" }}
swarm_backup_file: >-
  {{ backup_file if q("ansible.builtin.varnames", "^backup_file$")
     else "" }}
swarm_backup_repository: ""
swarm_backup_access_file: ""
swarm_backup_id: ""
swarm_snapshot_folder: "/run/swarm-agent"
swarm_restore_host: >-
  {{ restore_host if q("ansible.builtin.varnames", "^restore_host$")
     else "managers[0]" }}
swarm_restore_advertise_addr: >-
  {{ restore_advertise_addr if q("ansible.builtin.varnames", "^restore_advertise_addr$")
     else "" }}
swarm_restore_trial: false
swarm_rotate_cert: >-
  {{ rotate_cert if q("ansible.builtin.varnames", "^rotate_cert$")
     else "" }}
swarm_rotate_key: >-
  {{ rotate_key if q("ansible.builtin.varnames", "^rotate_key$")
     else "" }}
swarm_rotate_timeout: >-
  {{ rotate_timeout if q("ansible.builtin.varnames", "^rotate_timeout$")
     else 600 }}
swarm_rotate_role: >-
  {{ rotate_role if q("ansible.builtin.varnames", "^rotate_role$")
     else "both" }}
swarm_revoke: >-
  {{ revoke if q("ansible.builtin.varnames", "^revoke$")
     else "" }}
swarm_services_networks: >-
  {{ services_networks if q("ansible.builtin.varnames", "^services_networks$")
     else [] }}
swarm_services_secrets: >-
  {{ services_secrets if q("ansible.builtin.varnames", "^services_secrets$")
     else [] }}
swarm_services_configs: >-
  {{ services_configs if q("ansible.builtin.varnames", "^services_configs$")
     else [] }}
swarm_services_stacks: >-
  {{ services_stacks if q("ansible.builtin.varnames", "^services_stacks$")
     else [] }}
swarm_services_declared: >-
  {{ services_declared if q("ansible.builtin.varnames", "^services_declared$")
     else [] }}
swarm_registry_auth: []
swarm_exact: false
swarm_with_registry_auth: false
swarm_adopt_from: >-
  {{ adopt_from if q("ansible.builtin.varnames", "^adopt_from$")
     else "" }}
swarm_adopt_save: ""
swarm_adopt_hosts: "managers:workers"
swarm_adopt_file: ""
swarm_adopt_nodes: {}
swarm_adopt_allow: []
swarm_adopt_apply: >-
  {{ adopt_apply if q("ansible.builtin.varnames", "^adopt_apply$")
     else false }}
swarm_adopt_secrets: >-
  {{ adopt_secrets if q("ansible.builtin.varnames", "^adopt_secrets$")
     else {} }}
swarm_adopt_services: "{{ adopt_services }}"
swarm_adopt_replicas: "{{ adopt_replicas }}"
swarm_adopt_keep_subnets: >-
  {{ adopt_keep_subnets if q("ansible.builtin.varnames", "^adopt_keep_subnets$")
     else false }}
swarm_adopt_socket: >-
  {{ adopt_socket if q("ansible.builtin.varnames", "^adopt_socket$")
     else "/run/docker.sock" }}
swarm_adopt_timeout: >-
  {{ adopt_timeout if q("ansible.builtin.varnames", "^adopt_timeout$")
     else 300 }}
swarm_netcheck_timeout: >-
  {{ netcheck_timeout if q("ansible.builtin.varnames", "^netcheck_timeout$")
     else 15 }}
swarm_reset_confirm: >-
  {{ reset_confirm if q("ansible.builtin.varnames", "^reset_confirm$")
     else false }}

---
requires_ansible: ">=2.16.0"
# A play sets `module_defaults: {group/swarm.cluster.cluster: {socket: …}}` once for all modules that talk to a cluster.
action_groups:
  cluster:
    - swarm_absence
    - swarm_access
    - swarm_access_info
    - swarm_backup
    - swarm_backup_info
    - swarm_cluster
    - swarm_config
    - swarm_config_info
    - swarm_default_backups
    - swarm_disk
    - swarm_disk_info
    - swarm_duty_info
    - swarm_env
    - swarm_env_info
    - swarm_image
    - swarm_image_checks
    - swarm_import
    - swarm_info
    - swarm_join_token
    - swarm_join_token_info
    - swarm_loss_info
    - swarm_maintenance
    - swarm_network
    - swarm_network_info
    - swarm_node
    - swarm_node_info
    - swarm_offsite
    - swarm_preview
    - swarm_problem_info
    - swarm_quorum
    - swarm_ready
    - swarm_reboot
    - swarm_recovery
    - swarm_restore
    - swarm_secret
    - swarm_secret_info
    - swarm_service
    - swarm_service_info
    - swarm_services
    - swarm_stack
    - swarm_stats_info
    - swarm_task_info
    - swarm_volume
    - swarm_volume_info
# Each module runs through an action plugin, which checks its options. These have none of their own.
plugin_routing:
  modules:
    swarm_absence: {action_plugin: swarm.cluster.checked}
    swarm_access: {action_plugin: swarm.cluster.checked}
    swarm_access_info: {action_plugin: swarm.cluster.checked}
    swarm_backup: {action_plugin: swarm.cluster.checked}
    swarm_backup_info: {action_plugin: swarm.cluster.checked}
    swarm_certificate: {action_plugin: swarm.cluster.checked}
    swarm_cluster: {action_plugin: swarm.cluster.checked}
    swarm_config: {action_plugin: swarm.cluster.translated}
    swarm_config_info: {action_plugin: swarm.cluster.checked}
    swarm_context: {action_plugin: swarm.cluster.checked}
    swarm_disk: {action_plugin: swarm.cluster.checked}
    swarm_disk_info: {action_plugin: swarm.cluster.checked}
    swarm_duty_info: {action_plugin: swarm.cluster.checked}
    swarm_engine: {action_plugin: swarm.cluster.checked}
    swarm_env_info: {action_plugin: swarm.cluster.checked}
    swarm_export_host_info: {action_plugin: swarm.cluster.checked}
    swarm_export_info: {action_plugin: swarm.cluster.checked}
    swarm_firewall: {action_plugin: swarm.cluster.checked}
    swarm_image: {action_plugin: swarm.cluster.checked}
    swarm_image_checks: {action_plugin: swarm.cluster.checked}
    swarm_info: {action_plugin: swarm.cluster.checked}
    swarm_join_token: {action_plugin: swarm.cluster.checked}
    swarm_join_token_info: {action_plugin: swarm.cluster.checked}
    swarm_loss_info: {action_plugin: swarm.cluster.checked}
    swarm_maintenance: {action_plugin: swarm.cluster.checked}
    swarm_netcheck: {action_plugin: swarm.cluster.checked}
    swarm_network: {action_plugin: swarm.cluster.translated}
    swarm_network_info: {action_plugin: swarm.cluster.checked}
    swarm_node: {action_plugin: swarm.cluster.checked}
    swarm_node_info: {action_plugin: swarm.cluster.checked}
    swarm_offsite: {action_plugin: swarm.cluster.checked}
    swarm_preview: {action_plugin: swarm.cluster.checked}
    swarm_problem_info: {action_plugin: swarm.cluster.checked}
    swarm_quorum: {action_plugin: swarm.cluster.checked}
    swarm_ready: {action_plugin: swarm.cluster.checked}
    swarm_reboot: {action_plugin: swarm.cluster.checked}
    swarm_recovery: {action_plugin: swarm.cluster.checked}
    swarm_restore: {action_plugin: swarm.cluster.checked}
    swarm_secret: {action_plugin: swarm.cluster.translated}
    swarm_secret_info: {action_plugin: swarm.cluster.checked}
    swarm_service: {action_plugin: swarm.cluster.translated}
    swarm_service_info: {action_plugin: swarm.cluster.checked}
    swarm_stats_info: {action_plugin: swarm.cluster.checked}
    swarm_task_info: {action_plugin: swarm.cluster.checked}
    swarm_volume: {action_plugin: swarm.cluster.checked}
    swarm_volume_info: {action_plugin: swarm.cluster.checked}

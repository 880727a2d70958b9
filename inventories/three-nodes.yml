---
# A three-host cluster. Copy this file, enter your addresses, and run: ansible-playbook -i inventories/mine.yml site.yml
all:
  vars:
    ansible_user: root                 # or a user with sudo; add -K to the command if sudo needs a password
    swarm_exact: true                  # also undo deleted labels and options; without this, a warning names them
    # Optional variables and their defaults. See docs/ansible/variables.md for details.
    # docs/variables.py
    # swarm_engine_packages: {"debian": ["docker.io"], "rhel": ["docker-ce", "docker-ce-cli", "containerd.io"]}
    # swarm_engine_version: ""
    # swarm_engine_daemon_options: {}
    # swarm_engine_context: "swarm"
    # swarm_agent_home: "/opt/swarm-agent"
    # swarm_agent_settings: {}
    # swarm_agent_page: ""
    # swarm_agent_archive: ""
    # swarm_agent_tools: ["rsync", "restic", "ssh", "tar", "gzip", "git", "buildx"]
    # swarm_backup_folders: ["/var/backups", "/mnt"]
    # swarm_unlock_key: ""
    # swarm_router: false
    # swarm_router_address: ""
    # swarm_router_firewall: true
    # swarm_router_notice: 0
    # swarm_certificates_root_cert: ""
    # swarm_certificates_root_key: ""
    # swarm_certificates_expiry: "90d"
    # swarm_certificates_state_dir: ""
    # swarm_cluster_address: ""
    # swarm_cluster_ssh_address: ""
    # swarm_cluster_data_path_address: ""
    # swarm_firewall: true
    # swarm_cluster_node_labels: {}
    # swarm_cluster_node_availability: ""
    # swarm_cluster_settings: {}
    # swarm_offsite: {}
    # swarm_default_backups: {}
    # swarm_cluster_password_folder: "~"
    # swarm_image_checks: {}
    # swarm_cluster_address_pools: []
    # swarm_cluster_subnet_size: 24
    # swarm_cluster_encryption: "auto"
    # swarm_cluster_wait_timeout: 180
    # swarm_preflight_accept: []
    # end
  children:
    managers:                          # use an odd number: three tolerate one failure, five tolerate two
      hosts:
        node1:
          ansible_host: 192.0.2.11
          # swarm_cluster_address: eth1      # address or interface that other hosts use to reach this host
    workers:
      hosts:
        node2:
          ansible_host: 192.0.2.12
          # swarm_cluster_node_labels: {disk: ssd}
        node3:
          ansible_host: 192.0.2.13

minor_changes:
  - site.yml - ``swarm_router`` makes a host an HTTP router. The playbook installs HAProxy, opens ports 80 and 443 in ufw
    and firewalld, and reports what else holds them.
  - site.yml, upgrade.yml - install rsync, restic and ssh for volumes (``swarm_agent_tools``). A host that cannot get
    them causes a warning. ``swarm_backup_folders`` names the folders that may hold backups.
  - swarm_cluster - new options for ACME, trusted load balancers, the access log and managed volumes. They are also keys
    of ``swarm_cluster_settings``.
  - swarm_node, drain.yml - wait until managed volumes have moved, and warn about data that stay on the node.
  - swarm_node, remove_node.yml - refuse to remove a node that owns managed volumes, unless ``abandon_volumes`` or
    ``swarm_abandon_volumes`` is set.
  - swarm_volume, swarm_volume_info - new modules that move, adopt, remove and read managed volumes.
  - swarm deploy - makes the volumes of services with one replica managed, accepts the labels for HTTPS and backups under
    ``labels``, creates the secrets that they name, and prints the URLs.

---
# This machine creates the VMs. The `create` step lists them in vms.yml, next to this file.
ungrouped:
  hosts:
    localhost:
      ansible_connection: local
      ansible_python_interpreter: "{{ ansible_playbook_python }}"
all:
  vars:
    molecule_managers: 3
    swarm_router: true
    # An emulated CPU on a busy machine needs seconds for work that normally takes milliseconds, so failure detection
    # needs longer timeouts.
    swarm_cluster_settings:
      election_tick: 100
      heartbeat_tick: 10
      heartbeat: 20s
    swarm_cluster_wait_timeout: 900

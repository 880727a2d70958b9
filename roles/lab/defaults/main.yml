---
# Whether the lab should exist: present or absent.
lab_state: present

# The type of hosts. `container`: systemd containers on this machine's engine, ready in seconds.
# `qemu`: virtual machines with their own kernel, ready in a minute.
lab_driver: container

# The number of hosts (host1, host2, ...), and how many of them are in the inventory group managers.
lab_hosts: 3
lab_managers: 1

# Whether the inventory makes all hosts HTTP routers.
lab_router: false

# Whether site.yml turns backups on, as it does elsewhere. Their passwords go into `lab_directory`.
lab_backups: false

# A /24 for the hosts. Empty: a free subnet of 10.64.0.0/10, derived from the checkout's path.
lab_subnet: ""

# The hosts' Docker engine: "20.10" (on Debian 12), "26.1" or "28.5" (on Debian 13).
# bare: container hosts of Debian sid that have a firewall and must install their engine.
# If only `lab_suite` is set, to bookworm or trixie, the hosts get the engine of that Debian release.
lab_engine: "{{ {'bookworm': '20.10', 'trixie': '26.1'}[lab_suite] if lab_suite is defined else '28.5' }}"

# A folder of engine programs, laid out as in Docker's static archive. Container hosts run them in place of engine 28.5.
lab_engine_folder: "{{ lookup('ansible.builtin.env', 'LAB_ENGINE_FOLDER') }}"

# The image store of container hosts: containerd, as in Docker 29, or classic. Older engines get the classic one.
lab_image_store: >-
  {{ 'classic' if lab_engine | string in ['20.10', '26.1']
     else lookup('ansible.builtin.env', 'LAB_STORE') | default('containerd', true) }}

# Mirrors of Debian for the hosts' packages. Empty: Debian's own.
lab_mirrors: []

# Driver `qemu`: MiB of memory of each VM.
lab_memory: 1024

# Where driver `qemu` keeps disks, keys and logs, and where either driver writes the inventory.
lab_directory: "{{ lab_root }}/.lab{{ '/vms' if lab_driver == 'qemu' else lab_suffix }}"
lab_inventory: "{{ lab_root }}/inventories/{{ 'vms' if lab_driver == 'qemu' else 'lab' ~ lab_suffix }}.yml"

---
lab_root: "{{ role_path | dirname | dirname }}"

# LAB_NAME in the environment selects one of a checkout's labs, as in state.py of the collection swarm.lab.
lab_suffix: "{{ lookup('ansible.builtin.env', 'LAB_NAME') | regex_replace('^(?=.)', '-') }}"

# The address of the lab's registry. It must match identity.py of the collection swarm.lab.
lab_registry: registry.lab:5000

# Programs and files that the driver `container` needs on this machine, and the Debian packages that provide them.
lab_programs:
  dockerd: docker.io
  docker: docker.io
  iptables: iptables
  mmdebstrap: mmdebstrap
  /usr/share/keyrings/debian-archive-keyring.gpg: debian-archive-keyring
  nft: nftables
  nsenter: util-linux
  ip: iproute2
  ssh: openssh-client
  ssh-keygen: openssh-client

# The same for the driver `qemu`.
lab_vm_programs:
  mke2fs: e2fsprogs
  mmdebstrap: mmdebstrap
  /usr/share/keyrings/debian-archive-keyring.gpg: debian-archive-keyring
  qemu-img: qemu-utils
  qemu-system-x86_64: qemu-system-x86
  ssh: openssh-client
  ssh-keygen: openssh-client

---
# An image with Ansible, ssh and this collection, for AWX and ansible-navigator: make dist, then ansible-builder build.
version: 3
images:
  base_image:
    name: fedora:43
dependencies:
  ansible_core:
    package_pip: ansible-core==2.22.1
  ansible_runner:
    package_pip: ansible-runner==2.4.3
  system: [openssh-clients]
  galaxy:
    collections:
      - name: collection/swarm-cluster-0.11.0-dev0.tar.gz
        type: file
additional_build_files:
  - src: dist/swarm-cluster-0.11.0-dev0.tar.gz
    dest: collection

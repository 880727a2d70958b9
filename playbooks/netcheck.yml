---
# Checks the network between all hosts, before the installation or while the cluster runs: ports, VXLAN frames, path MTU,
# clocks, addresses, machine ids. It changes nothing. -e swarm_netcheck_timeout=30 waits longer for lost packets.
- name: Check the inventory
  ansible.builtin.import_playbook: check_inventory.yml

- name: Check the network between hosts
  hosts: managers:workers
  strategy: linear
  become: true
  become_method: "{{ lookup('swarm.cluster.become_method') }}"
  gather_facts: false
  any_errors_fatal: true
  roles:
    - role: swarm
  vars:
    paths_all_pairs: true
  tasks:
    - name: Read the cluster address of each host
      swarm.cluster.swarm_host_facts:
        address: "{{ swarm_cluster_address }}"
        reached_by: "{{ swarm_cluster_ssh_address or ansible_host | default('') }}"
        data_path_address: "{{ swarm_cluster_data_path_address }}"
        address_is_open: true

    - name: Check that the host has an address
      ansible.builtin.assert:
        that: ansible_facts['swarm_host']['address'] | length > 0
        fail_msg: "{{ {inventory_hostname: [ansible_facts['swarm_host']['address_finding']] | select} | swarm.cluster.findings_text }}"
        quiet: true

    - name: Check the paths
      ansible.builtin.import_role:
        name: paths
        tasks_from: report

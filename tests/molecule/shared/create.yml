---
- name: Create the virtual machines
  hosts: localhost
  gather_facts: false
  tasks:
    - name: Start the virtual machines and write the inventory
      ansible.builtin.include_role:
        name: lab
      vars:
        lab_driver: qemu
        lab_hosts: "{{ molecule_hosts | default(3) }}"
        lab_managers: "{{ molecule_managers }}"
        lab_memory: 900
        lab_directory: "{{ lookup('ansible.builtin.env', 'MOLECULE_EPHEMERAL_DIRECTORY') }}/vms"
        lab_inventory: "{{ lookup('ansible.builtin.env', 'MOLECULE_SCENARIO_DIRECTORY') }}/inventory/vms.yml"

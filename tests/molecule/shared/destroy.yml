---
- name: Remove the virtual machines
  hosts: localhost
  gather_facts: false
  tasks:
    - name: Power off the virtual machines and delete their disks
      ansible.builtin.include_role:
        name: lab
      vars:
        lab_driver: qemu
        lab_state: absent
        lab_directory: "{{ lookup('ansible.builtin.env', 'MOLECULE_EPHEMERAL_DIRECTORY') }}/vms"
        lab_inventory: "{{ lookup('ansible.builtin.env', 'MOLECULE_SCENARIO_DIRECTORY') }}/inventory/vms.yml"

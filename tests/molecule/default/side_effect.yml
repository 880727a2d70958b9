---
# Runs a service on all hosts, then powers the leader off. verify.yml checks the result.
- name: Deploy a test service
  ansible.builtin.import_playbook: ../shared/deploy.yml

- name: Simulate a power failure on the leader
  hosts: localhost
  gather_facts: false
  tasks:
    - name: Power off host1
      ansible.builtin.include_role:
        name: lab
        tasks_from: qemu_power
      vars:
        lab_names: [host1]
        lab_power: "off"
        lab_directory: "{{ lookup('ansible.builtin.env', 'MOLECULE_EPHEMERAL_DIRECTORY') }}/vms"

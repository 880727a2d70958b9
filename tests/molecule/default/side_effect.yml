---
# Runs a service on all hosts and one with a volume on the leader, then powers the leader off.
# verify.yml checks the result.
- name: Deploy a test service
  ansible.builtin.import_playbook: ../shared/deploy.yml

- name: Add a route and a managed volume
  hosts: host1
  gather_facts: false
  tasks:
    - name: Serve the service over HTTPS, and move a volume away and back
      ansible.builtin.script:
        cmd: "{{ lookup('ansible.builtin.env', 'MOLECULE_PROJECT_DIRECTORY') }}/tests/molecule/shared/cluster_check.py extend"
        executable: /usr/bin/python3
      changed_when: true
      register: side_extended

    - name: Show the check results
      ansible.builtin.debug:
        msg: "{{ side_extended.stdout_lines }}"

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

---
- name: Deploy a test service
  hosts: managers:workers
  gather_facts: false
  tasks:
    - name: Load the service image
      ansible.builtin.command:
        argv: [docker, load, --quiet, --input, /root/whoami.tar]
      changed_when: true

- name: Publish the test service
  hosts: managers[0]
  gather_facts: false
  tasks:
    - name: Create the service with its own network and a published port
      ansible.builtin.script:
        cmd: "{{ lookup('ansible.builtin.env', 'MOLECULE_PROJECT_DIRECTORY') }}/tests/molecule/shared/cluster_check.py deploy"
        executable: /usr/bin/python3
      changed_when: true
      register: deploy_seen

    - name: Show the deployment result
      ansible.builtin.debug:
        msg: "{{ deploy_seen.stdout_lines }}"

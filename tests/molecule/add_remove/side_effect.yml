---
- name: Deploy a test service
  ansible.builtin.import_playbook: ../shared/deploy.yml

- name: Remove a host from the cluster
  ansible.builtin.import_playbook: ../shared/playbooks/remove_node.yml
  vars:
    swarm_node: host3

- name: Verify that the remaining hosts take over its tasks
  hosts: managers[0]
  gather_facts: false
  tasks:
    - name: Check the nodes, tasks and published port
      ansible.builtin.script:
        cmd: "{{ lookup('ansible.builtin.env', 'MOLECULE_PROJECT_DIRECTORY') }}/tests/molecule/shared/cluster_check.py whole 2"
        executable: /usr/bin/python3
      changed_when: false
      register: removed_seen

    - name: Show the check results
      ansible.builtin.debug:
        msg: "{{ removed_seen.stdout_lines }}"

- name: Add the host again
  ansible.builtin.import_playbook: ../shared/playbooks/add_nodes.yml

- name: Verify that the host is a node and serves requests
  hosts: managers[0]
  gather_facts: false
  tasks:
    - name: Check the nodes, tasks and published port
      ansible.builtin.script:
        cmd: "{{ lookup('ansible.builtin.env', 'MOLECULE_PROJECT_DIRECTORY') }}/tests/molecule/shared/cluster_check.py whole 3"
        executable: /usr/bin/python3
      changed_when: false
      register: added_seen

    - name: Show the check results
      ansible.builtin.debug:
        msg: "{{ added_seen.stdout_lines }}"

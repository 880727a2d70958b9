---
- name: Run a service
  ansible.builtin.import_playbook: ../shared/deploy.yml

- name: Take a host out
  ansible.builtin.import_playbook: ../shared/playbooks/remove_node.yml
  vars:
    swarm_node: host3

- name: Verify that the others do its work
  hosts: managers[0]
  gather_facts: false
  tasks:
    - name: Look at nodes, tasks and the published port
      ansible.builtin.script:
        cmd: "{{ lookup('ansible.builtin.env', 'MOLECULE_PROJECT_DIRECTORY') }}/tests/molecule/shared/cluster_check.py whole 2"
        executable: /usr/bin/python3
      changed_when: false
      register: removed_seen

    - name: Say what was seen
      ansible.builtin.debug:
        msg: "{{ removed_seen.stdout_lines }}"

- name: Add it again
  ansible.builtin.import_playbook: ../shared/playbooks/add_nodes.yml

- name: Verify that it is a node and answers
  hosts: managers[0]
  gather_facts: false
  tasks:
    - name: Look at nodes, tasks and the published port
      ansible.builtin.script:
        cmd: "{{ lookup('ansible.builtin.env', 'MOLECULE_PROJECT_DIRECTORY') }}/tests/molecule/shared/cluster_check.py whole 3"
        executable: /usr/bin/python3
      changed_when: false
      register: added_seen

    - name: Say what was seen
      ansible.builtin.debug:
        msg: "{{ added_seen.stdout_lines }}"

---
- name: Deploy a test service
  ansible.builtin.import_playbook: ../shared/deploy.yml

- name: Record the containers before the upgrade
  hosts: managers[0]
  gather_facts: false
  tasks:
    - name: Check the nodes, tasks and published port
      ansible.builtin.script:
        cmd: "{{ lookup('ansible.builtin.env', 'MOLECULE_PROJECT_DIRECTORY') }}/tests/molecule/shared/cluster_check.py remember"
        executable: /usr/bin/python3
      changed_when: false
      register: upgrade_before

    - name: Show the check results
      ansible.builtin.debug:
        msg: "{{ upgrade_before.stdout_lines }}"

    - name: Read the hosts' Python version
      ansible.builtin.command:
        argv: [/usr/bin/python3, -c, 'import sys; print("%d.%d" % sys.version_info[:2])']
      changed_when: false
      register: upgrade_python

- name: Build another version of the agent
  hosts: localhost
  gather_facts: false
  vars:
    upgrade_root: "{{ lookup('ansible.builtin.env', 'MOLECULE_PROJECT_DIRECTORY') }}"
    upgrade_copy: "{{ lookup('ansible.builtin.env', 'MOLECULE_EPHEMERAL_DIRECTORY') }}/agent"
  tasks:
    # The copy module takes a second for each file.
    - name: Copy the sources
      ansible.builtin.command:
        argv: [cp, -rL, "{{ upgrade_root }}/agent", "{{ upgrade_root }}/client", "{{ upgrade_copy | dirname }}"]
      changed_when: true

    - name: Modify the copied sources
      ansible.builtin.copy:
        content: "# The next version.\n"
        dest: "{{ upgrade_copy }}/swarm_agent/next_version.py"
        mode: "0644"

    - name: Build the archive
      ansible.builtin.command:
        argv:
          - "{{ ansible_playbook_python }}"
          - "{{ upgrade_copy }}/package.py"
          - --cache={{ upgrade_root }}/.cache
          - --python={{ hostvars[groups['managers'][0]].upgrade_python.stdout }}
      changed_when: true
      register: upgrade_built

    - name: Select the new archive for the hosts
      ansible.builtin.add_host:
        name: "{{ item }}"
        swarm_agent_archive: "{{ (upgrade_built.stdout | from_json).archive }}"
      loop: "{{ groups['managers'] + groups['workers'] }}"
      changed_when: false

- name: Upgrade the hosts
  ansible.builtin.import_playbook: ../shared/playbooks/upgrade.yml

- name: Verify that every host has the new agent
  hosts: managers:workers
  become: true
  gather_facts: false
  tasks:
    - name: Check for the file that only the new version has
      ansible.builtin.command: find -L /opt/swarm-agent/current -name next_version.py
      register: upgrade_found
      failed_when: upgrade_found.stdout == ''
      changed_when: false

- name: Verify that the cluster is intact and no container restarted
  hosts: managers[0]
  gather_facts: false
  tasks:
    - name: Check the nodes, tasks and published port
      ansible.builtin.script:
        cmd: "{{ lookup('ansible.builtin.env', 'MOLECULE_PROJECT_DIRECTORY') }}/tests/molecule/shared/cluster_check.py same 3"
        executable: /usr/bin/python3
      changed_when: false
      register: upgrade_after

    - name: Show the check results
      ansible.builtin.debug:
        msg: "{{ upgrade_after.stdout_lines }}"

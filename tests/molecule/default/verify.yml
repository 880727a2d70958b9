---
- name: Verify that the cluster works without the failed host
  hosts: host2
  gather_facts: false
  tasks:
    - name: Check the leader, tasks, published port, DNS names and client addresses
      ansible.builtin.script:
        cmd: "{{ lookup('ansible.builtin.env', 'MOLECULE_PROJECT_DIRECTORY') }}/tests/molecule/shared/cluster_check.py without host1"
        executable: /usr/bin/python3
      changed_when: false
      register: verify_without

    - name: Show the check results
      ansible.builtin.debug:
        msg: "{{ verify_without.stdout_lines }}"

- name: Verify that the remaining hosts balance load with IPVS
  hosts: host2:host3
  gather_facts: false
  tasks:
    - name: Compare the agent's IPVS configuration with the kernel state
      ansible.builtin.script:
        cmd: "{{ lookup('ansible.builtin.env', 'MOLECULE_PROJECT_DIRECTORY') }}/tests/molecule/shared/cluster_check.py mesh"
        executable: /usr/bin/python3
      changed_when: false
      register: verify_mesh

    - name: Show the check results
      ansible.builtin.debug:
        msg: "{{ verify_mesh.stdout_lines }}"

- name: Verify routers and volume without the failed host
  hosts: host2
  gather_facts: false
  tasks:
    - name: Check that HTTPS works and that the volume's task waits
      ansible.builtin.script:
        cmd: "{{ lookup('ansible.builtin.env', 'MOLECULE_PROJECT_DIRECTORY') }}/tests/molecule/shared/cluster_check.py waiting host1"
        executable: /usr/bin/python3
      changed_when: false
      register: verify_waiting

    - name: Show the check results
      ansible.builtin.debug:
        msg: "{{ verify_waiting.stdout_lines }}"

- name: Power on the failed host
  hosts: localhost
  gather_facts: false
  tasks:
    - name: Start host1
      ansible.builtin.include_role:
        name: lab
        tasks_from: qemu_power
      vars:
        lab_names: [host1]
        lab_power: "on"
        lab_directory: "{{ lookup('ansible.builtin.env', 'MOLECULE_EPHEMERAL_DIRECTORY') }}/vms"

- name: Verify that the host rejoins automatically
  hosts: host2
  gather_facts: false
  tasks:
    - name: Check the cluster members and the tasks on the host
      ansible.builtin.script:
        cmd: "{{ lookup('ansible.builtin.env', 'MOLECULE_PROJECT_DIRECTORY') }}/tests/molecule/shared/cluster_check.py returned host1"
        executable: /usr/bin/python3
      changed_when: false
      register: verify_returned

    - name: Show the check results
      ansible.builtin.debug:
        msg: "{{ verify_returned.stdout_lines }}"

- name: Verify that all hosts balance load with IPVS
  hosts: managers
  gather_facts: false
  tasks:
    - name: Compare the agent's IPVS configuration with the kernel state
      ansible.builtin.script:
        cmd: "{{ lookup('ansible.builtin.env', 'MOLECULE_PROJECT_DIRECTORY') }}/tests/molecule/shared/cluster_check.py mesh"
        executable: /usr/bin/python3
      changed_when: false
      register: verify_mesh_all

    - name: Show the check results
      ansible.builtin.debug:
        msg: "{{ verify_mesh_all.stdout_lines }}"

- name: Verify routers and volume on the host that has returned
  hosts: host1
  gather_facts: false
  tasks:
    - name: Check that all hosts serve HTTPS and that the task has its data
      ansible.builtin.script:
        cmd: "{{ lookup('ansible.builtin.env', 'MOLECULE_PROJECT_DIRECTORY') }}/tests/molecule/shared/cluster_check.py resumed"
        executable: /usr/bin/python3
      changed_when: false
      register: verify_resumed

    - name: Show the check results
      ansible.builtin.debug:
        msg: "{{ verify_resumed.stdout_lines }}"

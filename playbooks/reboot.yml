---
# Reboots hosts one at a time: workers first, the leader last. It stops before a reboot that would cost more than you have
# accepted. After a failure, run it again: it first finishes the reboot that has begun.
#   ansible-playbook playbooks/reboot.yml -e swarm_reboot_hosts=all --check
#   ansible-playbook playbooks/reboot.yml -e swarm_reboot_hosts=all -e swarm_reboot_if_needed=true
#   ansible-playbook playbooks/reboot.yml -e swarm_reboot_hosts=host2,host3 -e swarm_reboot_accept=volume
- name: Find a manager
  ansible.builtin.import_playbook: find_manager.yml
  vars:
    manager_by_delegation: true

- name: Choose the hosts
  hosts: swarm_acting[0]
  strategy: linear
  gather_facts: false
  environment: "{{ command_environment | default({}) }}"
  roles:
    - role: swarm
  vars:
    reboot_known: "{{ groups['managers'] | union(groups['workers'] | default([])) | reject('in', manager_left_out) | list }}"
    reboot_named: "{{ swarm_reboot_hosts.split(',') if swarm_reboot_hosts is string else swarm_reboot_hosts }}"
  tasks:
    - name: Check the names of the hosts
      ansible.builtin.assert:
        that: reboot_named == ['all'] or (reboot_named | length > 0 and reboot_named is subset(reboot_known))
        fail_msg: >-
          Set swarm_reboot_hosts to all, or to some of
          {{ 'the hosts within --limit: ' if manager_left_out else '' }}{{ reboot_known | sort | join(', ') }}.
        quiet: true

    - name: Remember the hosts
      ansible.builtin.add_host:
        name: "{{ item }}"
        groups: [reboot_chosen]
      loop: "{{ reboot_known if reboot_named == ['all'] else reboot_named }}"
      changed_when: false

- name: Plan the reboots
  hosts: reboot_chosen
  strategy: linear
  become: true
  become_method: "{{ lookup('swarm.cluster.become_method') }}"
  gather_facts: false
  environment: "{{ command_environment | default({}) }}"
  any_errors_fatal: true
  roles:
    - role: swarm
  tasks:
    - name: Plan the reboots
      ansible.builtin.import_tasks: tasks/reboot_plan.yml

- name: Reboot the hosts
  hosts: "{{ 'reboot_in_turn' if 'reboot_in_turn' in groups else 'all:!all' }}"
  strategy: linear
  become: true
  become_method: "{{ lookup('swarm.cluster.become_method') }}"
  gather_facts: false
  environment: "{{ command_environment | default({}) }}"
  serial: 1
  max_fail_percentage: 0
  roles:
    - role: swarm
  vars:
    reboot_asked: "{{ groups['swarm_answering'] | reject('eq', inventory_hostname) | first | default(inventory_hostname) }}"
    reboot_turn: "{{ reboot_turns | selectattr('host', 'eq', inventory_hostname) | first }}"
  tasks:
    - name: Reboot the host
      ansible.builtin.import_tasks: tasks/reboot_host.yml

- name: Show the cluster
  hosts: swarm_answering[0]
  strategy: linear
  become: true
  become_method: "{{ lookup('swarm.cluster.become_method') }}"
  gather_facts: false
  environment: "{{ command_environment | default({}) }}"
  tasks:
    - name: Show the cluster
      ansible.builtin.include_tasks: tasks/show_cluster.yml

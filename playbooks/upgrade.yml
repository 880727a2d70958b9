---
# Upgrades the agent, and the engine if you set its version, one host at a time: workers first, the leader last.
# It continues when the host is ready and all services have their tasks. After a failure, run it again: finished hosts
# are only checked. An agent upgrade does not stop containers, but an engine upgrade may.
#   ansible-playbook playbooks/upgrade.yml
#   ansible-playbook playbooks/upgrade.yml -e swarm_upgrade_drain=true -e swarm_upgrade_engine_version=27.5
#   ansible-playbook playbooks/upgrade.yml -e swarm_upgrade_serial=25%     number or percentage of workers at a time
# The engine keeps its package, unless swarm_upgrade_engine_packages names others.
- name: Find a manager
  ansible.builtin.import_playbook: find_manager.yml

- name: Check hosts and cluster
  hosts: managers:workers
  become: true
  gather_facts: false
  roles:
    - role: preflight
  tasks:
    - name: Check that the cluster is healthy
      swarm.cluster.swarm_ready:
        ignore_services: "{{ swarm_upgrade_ignore_services }}"
        wait_timeout: 30
      delegate_to: "{{ groups['swarm_answering'] | first }}"
      run_once: true
      any_errors_fatal: true

    - name: Read the cluster membership of every host
      swarm.cluster.swarm_node_info:
      delegate_to: "{{ groups['swarm_answering'] | first }}"
      run_once: true
      register: upgrade_nodes

    - name: Check that every host is in the cluster
      ansible.builtin.assert:
        that: ansible_facts['swarm_host']['hostname'] in upgrade_nodes.nodes | map(attribute='Summary.hostname')
        fail_msg: "{{ inventory_hostname }} is in the inventory, but not in the cluster. Add it with playbooks/add_nodes.yml."
        quiet: true

    - name: Group hosts by role
      ansible.builtin.group_by:
        key: "upgrade_{{ 'leader' if upgrade_me.leader else upgrade_me.role }}"
      changed_when: false
      vars:
        upgrade_me: >-
          {{ upgrade_nodes.nodes | map(attribute='Summary')
             | selectattr('hostname', 'eq', ansible_facts['swarm_host']['hostname']) | first }}

- name: Upgrade workers
  hosts: "{{ 'upgrade_worker' if 'upgrade_worker' in groups else 'all:!all' }}"
  become: true
  gather_facts: false
  serial: "{{ swarm_upgrade_serial | default(1) }}"
  max_fail_percentage: 0
  roles:
    - role: swarm
  vars: &upgrade_vars
    upgrade_asked: "{{ groups['swarm_answering'] | difference([inventory_hostname]) | first | default(inventory_hostname) }}"
    # Only site.yml turns a router or its floating address on or off.
    agent_router: "{{ ansible_facts['swarm_host']['has_router'] }}"
    agent_router_address: "{{ ansible_facts['swarm_host']['floating']['installed'] | default('') }}"
    upgrade_node: "{{ ansible_facts['swarm_host']['hostname'] }}"
  tasks:
    - name: Upgrade the host
      ansible.builtin.include_tasks: tasks/upgrade_host.yml

# Managers are always upgraded one at a time, to keep the quorum.
- name: Upgrade managers
  hosts: upgrade_manager:upgrade_leader
  become: true
  gather_facts: false
  serial: 1
  max_fail_percentage: 0
  roles:
    - role: swarm
  vars: *upgrade_vars
  tasks:
    - name: Upgrade the host
      ansible.builtin.include_tasks: tasks/upgrade_host.yml

- name: Show the cluster
  hosts: swarm_answering[0]
  become: true
  gather_facts: false
  tasks:
    - name: Show the cluster
      ansible.builtin.include_tasks: tasks/show_cluster.yml

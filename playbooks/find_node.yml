---
# Other playbooks import this one. `swarm_node` is an inventory name, a hostname or a node id. If the host is in the
# inventory, it is added to the group swarm_target. The fact target_node on swarm_acting[0] holds the node's id.
- name: Find a manager
  ansible.builtin.import_playbook: find_manager.yml
  vars:
    manager_by_delegation: true

- name: Read the node ids of hosts
  # For an inventory name, query only that host. For any other name, query all hosts.
  hosts: "{{ find_name if find_name in groups['all'] else 'managers:workers' }}"
  strategy: linear
  become: true
  become_method: "{{ lookup('swarm.cluster.become_method') }}"
  gather_facts: false
  environment: "{{ command_environment | default({}) }}"
  roles:
    - role: swarm
  vars:
    find_name: "{{ swarm_node | default('') | string }}"
  tasks:
    - name: Check that a node is given
      ansible.builtin.assert:
        that: swarm_named_node | length > 0
        fail_msg: Set swarm_node to the node's name in the inventory, its hostname or its id.
        quiet: true
      run_once: true
      any_errors_fatal: true

    - name: Read the state of the host
      swarm.cluster.swarm_info:
      check_mode: true
      ignore_errors: true  # a manager that is cut off from the others
      ignore_unreachable: true
      register: node_self

- name: Find the node
  hosts: swarm_acting[0]
  strategy: linear
  become: true
  become_method: "{{ lookup('swarm.cluster.become_method') }}"
  gather_facts: false
  environment: "{{ command_environment | default({}) }}"
  roles:
    - role: swarm
  vars:
    node_asked: "{{ [swarm_named_node] if swarm_named_node in groups['all'] else groups['managers'] | union(groups['workers'] | default([])) }}"
    node_hosts: >-
      {%- set found = {} -%}
      {%- for name in node_asked -%}
      {%- set about = hostvars[name] -%}
      {%- set _ = found.update({name: {
            'node_id': (about.node_self | default({})).node_id | default(''),
            'addresses': [about.swarm_cluster_address | default(''),
                          about.ansible_host | default('')] | select | list}}) -%}
      {%- endfor -%}
      {{ found }}
  tasks:
    - name: Read the state of hosts outside of this run
      swarm.cluster.swarm_info:
      delegate_to: "{{ item }}"
      loop: "{{ node_asked | intersect(manager_left_out) }}"
      check_mode: true
      ignore_errors: true
      ignore_unreachable: true
      register: node_outside

    - name: Note the state of these hosts
      ansible.builtin.set_fact:
        node_self: "{{ item }}"
      delegate_to: "{{ item.item }}"
      delegate_facts: true
      loop: "{{ node_outside.results | default([]) }}"
      loop_control:
        label: "{{ item.item }}"

    - name: List the nodes of the cluster
      swarm.cluster.swarm_node_info:
      delegate_to: "{{ groups['swarm_answering'][0] }}"
      register: node_all

    - name: Find the node by name or id
      ansible.builtin.set_fact:
        target_node: "{{ node_all.nodes | swarm.cluster.named_node(swarm_named_node, node_hosts) }}"

    - name: Check that the host or node exists
      ansible.builtin.assert:
        that: target_node.id ~ target_node.host != '' or replace_resumes | default(false)
        fail_msg: >-
          {{ swarm_named_node }} is neither a host of the inventory nor a node of the cluster. The nodes are
          {{ node_all.nodes | map(attribute='Summary.hostname') | join(', ') }}.
        quiet: true

    - name: Remember its host
      ansible.builtin.add_host:
        name: "{{ target_node.host }}"
        groups: [swarm_target]
      changed_when: false
      when: target_node.host | length > 0

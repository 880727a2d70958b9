---
# Moves all tasks and their managed volumes off a node. It fails first if a service would stop or lose data.
# The second command makes the node active again:
#   ansible-playbook playbooks/drain.yml -e swarm_node=host2
#   ansible-playbook playbooks/drain.yml -e swarm_node=host2 -e swarm_availability=active
- name: Find the node
  ansible.builtin.import_playbook: find_node.yml

- name: Set the node's availability
  hosts: swarm_acting[0]
  strategy: linear
  become: true
  become_method: "{{ lookup('swarm.cluster.become_method') }}"
  gather_facts: false
  environment: "{{ command_environment | default({}) }}"
  roles:
    - role: swarm
  tasks:
    - name: Work on a manager
      delegate_to: "{{ groups['swarm_answering'][0] }}"
      block:
        - name: Check that the host is in the cluster
          ansible.builtin.assert:
            that: target_node.id | length > 0
            fail_msg: >-
              {{ swarm_named_node }} is in the inventory, but not in the cluster. Add it with
              {{ 'add_host' | swarm.cluster.remedy }}.
            quiet: true

        - name: Set the availability and wait
          swarm.cluster.swarm_node:
            name: "{{ target_node.id }}"
            availability: "{{ swarm_availability }}"
            drop_writes: "{{ swarm_drop_writes }}"
            accept: "{{ swarm_drain_accept }}"
            wait_timeout: "{{ swarm_drain_timeout | int }}"
          register: drain_set

        # Other hosts may be down. `swarm host activate` does not wait for services, which may be broken for other reasons.
        - name: Check the cluster after the change
          swarm.cluster.swarm_ready:
            nodes: "{{ [target_node.id] if swarm_availability == 'active' else [] }}"
            managers: false
            drained_slots: true
            ignore_services: "{{ drain_set.stopped_services | default([]) }}"
            services: "{{ drain_checks_services | default(true) }}"
            wait_timeout: "{{ swarm_drain_timeout | int }}"
          when: not ansible_check_mode

        - name: Read the node
          swarm.cluster.swarm_node_info:
            name: ["{{ target_node.id }}"]
          register: drain_found

        - name: Give load balancers notice
          ansible.builtin.include_tasks: tasks/router_notice.yml
          vars:
            notice_nodes: "{{ drain_found.nodes }}"

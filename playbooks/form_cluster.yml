---
# Other playbooks import this one. The hosts in `form_hosts` form a new cluster or join the existing one.
- name: Create the cluster or update its settings
  hosts: "{{ form_hosts | default('all:!all') }}"
  strategy: linear
  become: true
  become_method: "{{ lookup('swarm.cluster.become_method') }}"
  gather_facts: false
  environment: "{{ command_environment | default({}) }}"
  tasks:
    - name: Create the cluster or update its settings
      ansible.builtin.import_role:
        name: cluster
        tasks_from: create

- name: Join the cluster and configure the nodes
  hosts: "{{ 'cluster_differing' if 'cluster_differing' in groups else 'all:!all' }}"
  strategy: linear
  become: true
  become_method: "{{ lookup('swarm.cluster.become_method') }}"
  gather_facts: false
  environment: "{{ command_environment | default({}) }}"
  roles:
    - role: node

- name: Show the cluster
  hosts: "{{ form_hosts | default('all:!all') }}"
  strategy: linear
  become: true
  become_method: "{{ lookup('swarm.cluster.become_method') }}"
  gather_facts: false
  environment: "{{ command_environment | default({}) }}"
  tasks:
    - name: Check that one router holds the floating address
      swarm.cluster.swarm_ready:
        nodes: []
        managers: false
        services: false
        floating_addresses: "{{ form_floating }}"
        wait_timeout: 60
      delegate_to: "{{ cluster_plan.seed }}"
      run_once: true
      when: form_floating | length > 0
      vars:
        form_floating: >-
          {{ ansible_play_hosts | map('extract', hostvars, 'ansible_facts')
             | map(attribute='swarm_host.floating.wanted', default='') | select | unique | list }}

    - name: Read the cluster
      swarm.cluster.swarm_info:
        services: true
      delegate_to: "{{ cluster_plan.seed }}"
      run_once: true
      register: form_result

    - name: Show the cluster
      ansible.builtin.debug:
        msg: "{{ (form_result | swarm.cluster.cluster_text(cluster_plan.seed)).splitlines() }}"
      run_once: true

    - name: Warn about the former nodes of reinstalled hosts
      ansible.builtin.debug:
        msg: "{{ form_former }}"
      run_once: true
      when: "'replace_coming' not in groups and not form_restores | default(false) and form_former | length > 0"
      vars:
        form_former: >-
          {{ form_result.nodes | default([]) | swarm.cluster.namesake_warnings }}

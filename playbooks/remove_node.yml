---
# Removes a running or lost host from the cluster. It first moves the host's tasks, and demotes it if it is a manager.
# The playbook fails if the remaining managers would have no quorum.
#   ansible-playbook playbooks/remove_node.yml -e swarm_node=host3
- name: Find the node
  ansible.builtin.import_playbook: find_node.yml

- name: Drain the node
  hosts: "{{ groups['swarm_answering'] | default([]) | difference(groups['swarm_target'] | default([])) | first | default('nobody') }}"
  become: true
  gather_facts: false
  roles:
    - role: swarm
  vars:
    remove_name: "{{ hostvars[groups['swarm_answering'][0]].target_node.id }}"
  tasks:
    - name: Read the node
      swarm.cluster.swarm_node_info:
        name: ["{{ remove_name or 'none' }}"]
      register: remove_found

    - name: Drain the node
      swarm.cluster.swarm_node:
        name: "{{ remove_name }}"
        availability: drain
        wait_timeout: "{{ swarm_drain_timeout | int }}"
      when: remove_found.nodes | rejectattr('Summary.state', 'eq', 'down') | length > 0

    - name: Demote a manager
      swarm.cluster.swarm_node:
        name: "{{ remove_name }}"
        role: worker
      when: remove_found.nodes | selectattr('Summary.role', 'eq', 'manager') | length > 0

- name: Remove the host from the cluster
  hosts: "{{ 'swarm_target' if 'swarm_target' in groups else 'all:!all' }}"
  become: true
  gather_facts: false
  tasks:
    - name: Leave the cluster
      swarm.cluster.swarm_node:
        state: left
      ignore_unreachable: true
      register: remove_left

- name: Delete the node
  hosts: "{{ groups['swarm_answering'] | default([]) | difference(groups['swarm_target'] | default([])) | first | default('nobody') }}"
  become: true
  gather_facts: false
  vars:
    remove_name: "{{ hostvars[groups['swarm_answering'][0]].target_node.id }}"
    remove_host: "{{ hostvars[groups['swarm_answering'][0]].target_node.host }}"
    remove_gone: "{{ (hostvars[remove_host] if remove_host else {}).remove_left | default({'unreachable': true}) }}"
  tasks:
    - name: Delete the node's record
      swarm.cluster.swarm_node:
        name: "{{ remove_name }}"
        state: absent
        # The host has left, so nothing runs there any more, even if the managers do not know it yet.
        force: "{{ not (remove_gone.unreachable | default(false)) }}"
      when: remove_found.nodes | length > 0

    - name: Show the cluster
      ansible.builtin.include_tasks: tasks/show_cluster.yml

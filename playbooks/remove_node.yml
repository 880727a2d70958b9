---
# Removes a running or lost host from the cluster. It first moves the host's tasks, and demotes it if it is a manager.
# The playbook fails if the remaining managers would have no quorum, or if the node still owns managed volumes
# or the only copy of an image.
#   ansible-playbook playbooks/remove_node.yml -e swarm_node=host3
- name: Find the node
  ansible.builtin.import_playbook: find_node.yml

- name: Drain the node
  hosts: swarm_acting[0]
  strategy: linear
  become: true
  become_method: "{{ lookup('swarm.cluster.become_method') }}"
  gather_facts: false
  environment: "{{ command_environment | default({}) }}"
  roles:
    - role: swarm
  vars:
    asked_manager: &remove_asked >-
      {{ groups['swarm_answering'] | reject('in', groups['swarm_target'] | default([])) | first | default(groups['swarm_answering'][0]) }}
    remove_name: "{{ target_node.id }}"
  tasks:
    - name: Work on a manager
      delegate_to: "{{ asked_manager }}"
      block:
        - name: Check that the name means one node
          ansible.builtin.assert:
            that: remove_former | length == 0
            fail_msg: >-
              {{ swarm_named_node }} runs as the node {{ remove_name }}, and its former node {{ remove_former | join(', ') }}
              is down. Nothing was changed. To keep the host, recover the former node's volumes and remove that node with
              {{ 'replace_host' | swarm.cluster.remedy(swarm_named_node) }}. To remove only one of them, give its id.
            quiet: true
          vars:
            remove_former: "{{ target_node.former }}"

        - name: Read the node
          swarm.cluster.swarm_node_info:
            name: ["{{ remove_name or 'none' }}"]
          register: remove_found

        - name: Check that the other managers keep a quorum
          swarm.cluster.swarm_node:
            name: "{{ remove_name }}"
            role: worker
          check_mode: true
          changed_when: false
          when: remove_found.nodes | selectattr('Summary.role', 'eq', 'manager') | length > 0

        - name: Check that another manager answers
          ansible.builtin.assert:
            that: asked_manager != target_node.host
            fail_msg: No manager but {{ swarm_named_node }} answers, so none could delete its node. Nothing was changed.
            quiet: true

        - name: Drain the node
          swarm.cluster.swarm_node:
            name: "{{ remove_name }}"
            availability: drain
            drop_writes: "{{ swarm_drop_writes }}"
            accept: "{{ swarm_drain_accept }}"
            wait_timeout: "{{ swarm_drain_timeout | int }}"
          when: remove_found.nodes | rejectattr('Summary.state', 'eq', 'down') | length > 0
          register: remove_drained

        - name: Give load balancers notice
          ansible.builtin.include_tasks: tasks/router_notice.yml
          vars:
            notice_nodes: "{{ remove_found.nodes }}"
          when: remove_drained is not skipped

        - name: Read the managed volumes
          swarm.cluster.swarm_volume_info:
          register: remove_volumes

        - name: Check that no managed volume stays on the node
          ansible.builtin.assert:
            that: swarm_abandon_volumes | bool or remove_owned | length == 0
            fail_msg: >-
              {{ swarm_named_node }} still owns the volumes {{ remove_owned | join(', ') }}, so it stays in the cluster.
              Move them with {{ 'verb' | swarm.cluster.remedy('volume move') }}. If the host is lost, restore them with
              {{ 'verb' | swarm.cluster.remedy('volume recover') }},
              or replace it with {{ 'replace_host' | swarm.cluster.remedy(swarm_named_node) }}.
              To remove the node with their data, add {{ 'abandon_volumes' | swarm.cluster.remedy }}.
            quiet: true
          vars:
            remove_left_here: "{{ remove_volumes.volumes | selectattr('node_id', 'eq', remove_name or 'none') }}"
            # A check run has drained nothing. A real one moves the volumes that services use.
            remove_owned: >-
              {{ (remove_left_here | rejectattr('services') if ansible_check_mode and remove_drained is not skipped
                  else remove_left_here) | map(attribute='name') | list }}

        - name: Wait until other hosts keep the node's images
          ansible.builtin.command:
            argv: ["{{ swarm_asked_swarmctl }}", image, copies, --without, "{{ remove_name }}",
                   --wait, "{{ swarm_drain_timeout | int }}"]
          register: remove_images
          changed_when: false
          when: remove_drained is not skipped

        - name: Wait until other hosts keep the node's backups
          ansible.builtin.command:
            argv: ["{{ swarm_asked_swarmctl }}", volume, handover, "{{ remove_name }}",
                   --wait, "{{ swarm_drain_timeout | int }}"]
          register: remove_backups
          changed_when: false
          when: remove_drained is not skipped

        - name: Demote a manager
          swarm.cluster.swarm_node:
            name: "{{ remove_name }}"
            role: worker
          when: remove_found.nodes | selectattr('Summary.role', 'eq', 'manager') | length > 0

- name: Remove the host from the cluster
  hosts: swarm_acting[0]
  strategy: linear
  become: true
  become_method: "{{ lookup('swarm.cluster.become_method') }}"
  gather_facts: false
  environment: "{{ command_environment | default({}) }}"
  tasks:
    - name: Leave the cluster
      swarm.cluster.swarm_node:
        state: left
        abandon_volumes: true  # checked above
      delegate_to: "{{ target_node.host or inventory_hostname }}"
      ignore_unreachable: true
      register: remove_left
      # The host may have been installed anew, or have joined another cluster.
      when:
        - remove_state.local_state | default('absent') != 'absent'
        - remove_state.local_state != 'active' or remove_state.node_id == target_node.id
      vars:
        remove_state: "{{ (hostvars[target_node.host] if target_node.host else {}).node_self | default({}) }}"

- name: Delete the node
  hosts: swarm_acting[0]
  strategy: linear
  become: true
  become_method: "{{ lookup('swarm.cluster.become_method') }}"
  gather_facts: false
  environment: "{{ command_environment | default({}) }}"
  vars:
    remove_name: "{{ target_node.id }}"
    asked_manager: *remove_asked
  tasks:
    - name: Work on a manager
      delegate_to: "{{ asked_manager }}"
      block:
        - name: Delete the node's record
          swarm.cluster.swarm_node:
            name: "{{ remove_name }}"
            state: absent
            abandon_volumes: "{{ swarm_abandon_volumes | default(false) }}"
            # The host has left, so nothing runs there any more, even if the managers do not know it yet.
            force: "{{ not (remove_left is unreachable or remove_left is skipped) }}"
          when: remove_found.nodes | length > 0

        - name: Show the cluster
          ansible.builtin.include_tasks: tasks/show_cluster.yml

        - name: Warn about the firewalls outside of this run
          ansible.builtin.debug:
            msg: >-
              --limit leaves out {{ manager_left_out | sort | join(', ') }}. If these hosts have firewalls, run
              {{ 'install' | swarm.cluster.remedy }} to close them to the removed host.
          when: manager_left_out | length > 0

        - name: Note which nodes stay
          ansible.builtin.add_host:
            name: "{{ inventory_hostname }}"
            groups: [remove_deleting]
            remove_staying: "{{ shown_cluster.nodes | rejectattr('id', 'eq', remove_name) | map(attribute='address') | list }}"
          changed_when: false

- name: Close the firewalls to the removed host
  hosts: "{{ 'managers:workers' if 'remove_deleting' in groups else 'all:!all' }}"
  strategy: linear
  become: true
  become_method: "{{ lookup('swarm.cluster.become_method') }}"
  gather_facts: false
  environment: "{{ command_environment | default({}) }}"
  roles:
    - role: swarm
  vars:
    remove_is_target: "{{ inventory_hostname == hostvars[groups['remove_deleting'][0]].target_node.host }}"
    remove_leave: "{{ hostvars[groups['remove_deleting'][0]].remove_left }}"
    remove_has_left: "{{ not (remove_leave is skipped or remove_leave is unreachable) }}"
  tasks:
    - name: Close the firewall to the removed host
      ansible.builtin.import_tasks: tasks/close_firewall.yml
      vars:
        close_all: "{{ remove_is_target }}"
        close_keep_only: "{{ hostvars[groups['remove_deleting'][0]].remove_staying }}"
      when: remove_has_left or not remove_is_target

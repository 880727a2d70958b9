---
# Recovers a cluster that has lost half of its managers or more. Switch the lost hosts off first, and read the plan:
#   ansible-playbook playbooks/recover.yml --check
#   ansible-playbook playbooks/recover.yml
# The surviving manager with the newest state becomes the quorum. The lost nodes are removed, and their volumes get the
# newest backups. Run it again after an interruption. Afterwards, remove the lost hosts from the inventory.
# If only workers are left, one becomes the manager from a state backup: set swarm_backup_repository and
# swarm_backup_key_file as for restore.yml, and afterwards move that host to the group managers.
# With autolock, set swarm_unlock_key. With `recover_plan_only`, it only sets the fact quorum_plan.
- name: Check the inventory
  ansible.builtin.import_playbook: check_inventory.yml

- name: Find the survivors
  hosts: managers:workers
  strategy: linear
  become: true
  become_method: "{{ lookup('swarm.cluster.become_method') }}"
  gather_facts: false
  environment: "{{ command_environment | default({}) }}"
  roles:
    - role: swarm
  vars:
    quorum_hosts: "{{ groups['managers'] | union(groups['workers'] | default([])) }}"
    quorum_answering: >-
      {{ quorum_hosts | map('extract', hostvars) | selectattr('quorum_seen.report', 'defined')
         | map(attribute='inventory_hostname') | list }}
    quorum_reports: "{{ dict(quorum_answering | zip(quorum_answering | map('extract', hostvars, ['quorum_seen', 'report']))) }}"
    quorum_addresses: >-
      {%- set found = {} -%}
      {%- for name in quorum_hosts -%}
      {%- set about = hostvars[name] -%}
      {%- set _ = found.update({name: [about.swarm_cluster_address | default(''),
                                       about.ansible_host | default(name)] | select | list}) -%}
      {%- endfor -%}
      {{ found }}
  tasks:
    - name: Check that all hosts are asked
      ansible.builtin.assert:
        that: quorum_hosts | difference(ansible_play_hosts_all) | length == 0
        fail_msg: Run this without --limit. A host that is left out may have the newest state.
        quiet: true
      run_once: true
      any_errors_fatal: true

    - name: Read what each host knows, and unlock it
      swarm.cluster.swarm_quorum:
        unlock_key: "{{ swarm_unlock_key | default(omit, true) }}"
        state_dir: "{{ swarm_state_dir }}"
      ignore_unreachable: true
      register: quorum_seen

    - name: Check that no host that answers has failed
      ansible.builtin.assert:
        that: ansible_play_hosts | length == ansible_play_hosts_all | length
        fail_msg: >-
          {{ ansible_play_hosts_all | difference(ansible_play_hosts) | join(', ') }} answers, but has given no report.
          Fix its error, or switch it off if it is lost.
        quiet: true
      run_once: true
      any_errors_fatal: true

    - name: Plan the recovery of the quorum
      ansible.builtin.set_fact:
        quorum_plan: "{{ quorum_reports | swarm.cluster.quorum_plan(quorum_addresses, quorum_agreed | default({})) }}"
      run_once: true

    - name: Plan with a state backup
      ansible.builtin.include_tasks:
        file: tasks/quorum_backup.yml
        apply:
          check_mode: false  # it writes only temporary files
      when:
        - quorum_plan.worker | length > 0
        - swarm_backup_repository | length > 0 and swarm_backup_key_file | length > 0

    - name: Check that the quorum can be recovered
      ansible.builtin.assert:
        that: quorum_plan.refusals | length == 0
        fail_msg: "{{ quorum_plan.refusals | join('\n') }}"
        quiet: true
      run_once: true
      any_errors_fatal: true
      when: not recover_plan_only | default(false)

    - name: Show the plan
      ansible.builtin.debug:
        msg: "{{ quorum_plan.lines }}"
      run_once: true
      when: quorum_agreed is not defined and not recover_plan_only | default(false)

    - name: Tell the survivors where the leader will be
      swarm.cluster.swarm_quorum:
        state: following
        manager_addr: "{{ hostvars[quorum_plan.host].quorum_seen.report.Address }}"
      when:
        - quorum_plan.action in ['force', 'resume'] and not recover_plan_only | default(false)
        - quorum_seen.report.Address | default('') | length > 0 and not quorum_seen.report.HasLeader

    - name: Note which manager acts
      ansible.builtin.add_host:
        name: "{{ quorum_plan.host }}"
        groups: [quorum_acting]
      changed_when: false
      when: quorum_plan.action in ['force', 'resume']

- name: Recover the cluster
  hosts: "{{ 'quorum_acting' if 'quorum_acting' in groups else 'all:!all' }}"
  strategy: linear
  become: true
  become_method: "{{ lookup('swarm.cluster.become_method') }}"
  gather_facts: false
  environment: "{{ command_environment | default({}) }}"
  roles:
    - role: swarm
  vars:
    quorum_file: "{{ swarm_snapshot_folder }}/restored.snapshot"
    quorum_only_plans: "{{ recover_plan_only | default(false) }}"
  tasks:
    - name: Restore the quorum and clean up
      block:
        - name: Restore the quorum, and wait for the survivors
          swarm.cluster.swarm_quorum:
            state: restored
            lost: "{{ quorum_plan.lost }}"
            backup: "{{ quorum_file if quorum_plan.from_backup else omit }}"
            password: >-
              {{ lookup('ansible.builtin.file', swarm_backup_key_file | swarm.cluster.local_path)
                 if quorum_plan.from_backup else omit }}
            timeout: 120
          register: quorum_restored
          when: not quorum_only_plans
      always:
        - name: Remove the state backup from the host
          ansible.builtin.file:
            path: "{{ quorum_file }}"
            state: absent
          check_mode: false
          changed_when: false
          when: quorum_plan.from_backup

    # Without a quorum, the plan above is all that is known about the volumes.
    - name: Recover the lost nodes' volumes
      ansible.builtin.include_tasks: tasks/recover_nodes.yml
      vars:
        recover_nodes: "{{ quorum_restored.lost | default(quorum_plan.lost) | reject('in', quorum_plan.kept) | list }}"
      when: quorum_plan.action == 'resume' or not (ansible_check_mode or quorum_only_plans)

    - name: Promote the surviving managers, and end the recovery
      swarm.cluster.swarm_quorum:
        state: finished
      when: not quorum_only_plans

    - name: Show the cluster
      ansible.builtin.include_tasks: tasks/show_cluster.yml
      when: not (ansible_check_mode or quorum_only_plans)

    - name: Say that one manager is left
      ansible.builtin.debug:
        msg: One manager is left. Add two to the inventory, and run {{ 'add_host' | swarm.cluster.remedy }}.
      when:
        - not (ansible_check_mode or quorum_only_plans or quorum_agreed is defined)
        - shown_cluster.nodes | selectattr('role', 'eq', 'manager') | list | length == 1

    - name: Name the hosts to remove from the inventory
      ansible.builtin.debug:
        msg: Remove {{ quorum_plan.lost_hosts | join(', ') }} from the inventory.
      when: quorum_plan.lost_hosts | length > 0 and quorum_agreed is not defined and not quorum_only_plans

    - name: Name the lost nodes that wait for a new server
      ansible.builtin.debug:
        msg: "{{ quorum_plan.kept.values() | list }}"
      when: quorum_plan.kept | length > 0 and quorum_agreed is not defined and not quorum_only_plans

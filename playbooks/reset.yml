---
# Removes the cluster: every host leaves it, and the agent, the router and their firewall rules are removed.
# Engines get their former options back. Volumes stay, and so do the backups that the hosts keep.
# It removes nothing while a moved Compose project's folders are outdated; see docs/how-to/from-compose.md.
#   ansible-playbook playbooks/reset.yml -e swarm_reset_confirm=yes
- name: Check the inventory
  ansible.builtin.import_playbook: check_inventory.yml

- name: Remove the cluster
  hosts: workers:managers
  strategy: linear
  become: true
  become_method: "{{ lookup('swarm.cluster.become_method') }}"
  gather_facts: false
  roles:
    - role: swarm
  tasks:
    - name: Check that --limit is not empty
      ansible.builtin.assert:
        that: ansible_limit is not defined or ansible_limit | trim | length > 0
        fail_msg: >-
          --limit is empty, so Ansible selects all hosts. Name the hosts to reset, or omit --limit to remove the whole
          cluster.
        quiet: true
      run_once: true
      any_errors_fatal: true

    - name: Check that this is confirmed
      ansible.builtin.assert:
        that: swarm_reset_confirm | bool
        fail_msg: >-
          This removes the cluster on {{ ansible_play_hosts | join(', ') }} with its services, secrets and configs.
          playbooks/backup.yml creates a backup. To continue, add -e swarm_reset_confirm=yes.
        quiet: true
      run_once: true
      any_errors_fatal: true

    - name: Read the cluster membership of every host
      swarm.cluster.swarm_info:
      check_mode: true
      register: reset_state
      failed_when: false  # a manager without quorum cannot list the nodes, but it can leave

    # Unreachable hosts have dropped out by now, so they do not stop the others.
    - name: Check that no host refuses the removal
      swarm.cluster.swarm_agent:
        state: absent
        home: "{{ swarm_agent_home }}"
        state_dir: "{{ swarm_state_dir }}"
      check_mode: true
      diff: false
      changed_when: false
      any_errors_fatal: true
      register: reset_agent

    # Only the agent ends its tasks and removes its network rules.
    - name: Start a stopped agent
      ansible.builtin.systemd_service:
        name: swarm-agent
        state: started
      register: reset_start
      failed_when: false  # a broken agent must still be removed; the last task reports it
      when: reset_state.local_state | default('') == 'absent' and reset_agent.previous | default('') != ''

    - name: Read the cluster membership again
      swarm.cluster.swarm_info:
      check_mode: true
      register: reset_started
      failed_when: false
      when: reset_start is not skipped

    - name: Protect the hosts outside of --limit
      ansible.builtin.include_tasks: tasks/reset_limit.yml
      when: reset_left_out | length > 0
      vars:
        reset_left_out: "{{ groups['managers'] | union(groups['workers'] | default([])) | difference(ansible_play_hosts_all) }}"

    # Hosts leave one at a time, managers last. The last manager ends the cluster, so no quorum is needed.
    - name: Leave the cluster
      swarm.cluster.swarm_cluster:
        state: left
        force: true
        wait_timeout: 120
      throttle: 1
      when: reset_latest.local_state | default('active') not in ['absent', 'inactive']
      vars:
        reset_latest: "{{ reset_state if reset_started is skipped else reset_started }}"

    - name: Remove the agent
      swarm.cluster.swarm_agent:
        state: absent
        home: "{{ swarm_agent_home }}"
        state_dir: "{{ swarm_state_dir }}"
        context: "{{ swarm_engine_context }}"

    - name: Remove the cluster's rules from the firewall
      swarm.cluster.swarm_firewall:
        state: absent

    - name: Restore the engine's options
      swarm.cluster.swarm_engine:
        state: restored
        options: "{{ swarm_engine_daemon_options }}"

    - name: Check that the agent could clean up
      ansible.builtin.assert:
        that: ansible_check_mode or reset_started.local_state | default('') != 'absent'
        fail_msg: >-
          The agent is removed, but it did not start, so it has not ended its tasks. Remove the cluster's containers, which
          `docker ps --all` shows, and its networks. Then reboot the host to clear the network rules.
        quiet: true

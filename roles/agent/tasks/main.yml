---
# Variables for playbooks that use this role:
# - agent_check_only: in check mode, do not report a change. `agent_run.actions` lists what a real run would do.
# - agent_router: whether the host has the router, instead of `swarm_router`.
# - agent_router_address: its floating address, instead of `swarm_router_address`.
# - agent_defer_restart: do not restart the agent of a host that is in a cluster. If a restart is needed,
#   `agent_run.deferred` is true, and the role must run again on those hosts, one at a time.

# Hosts may differ in Python version and architecture. One archive is built for each combination.
- name: Build the agent's archive on the controller
  ansible.builtin.command:
    argv:
      - "{{ ansible_playbook_python }}"
      - "{{ role_path }}/../../agent/package.py"
      - --python
      - "{{ item | split('/') | first }}"
      - --machine
      - "{{ item | split('/') | last }}"
  loop: "{{ ansible_play_hosts | map('extract', hostvars, ['ansible_facts', 'swarm_host', 'platform']) | unique | list }}"
  delegate_to: localhost
  connection: local
  become: false
  run_once: true
  check_mode: false
  changed_when: false
  register: agent_archives
  when: swarm_agent_archive == ''

- name: Run the agent
  swarm.cluster.swarm_agent:
    archive: "{{ swarm_agent_archive or (agent_build.stdout | from_json).archive }}"
    home: "{{ swarm_agent_home }}"
    settings: "{{ swarm_agent_settings }}"
    unit: "{{ agent_unit }}"
    page_unit: "{{ agent_page_unit if swarm_agent_page else '' }}"
    router_unit: "{{ agent_router_unit if agent_router | default(swarm_router) | bool else '' }}"
    router_address: "{{ agent_router_address | default(swarm_router_address) or '' }}"
    router_firewall: "{{ swarm_router_firewall }}"
    context: "{{ swarm_engine_context }}"
    engine_root: "{{ swarm_engine_daemon_options['data-root'] | default(ansible_facts['swarm_host']['engine_root']) }}"
    backup_folders: "{{ swarm_backup_folders }}"
    tools: "{{ swarm_agent_tools }}"
    state_dir: "{{ swarm_certificates_state_dir | default(omit, true) }}"
    unlock_key: "{{ swarm_unlock_key | default(omit, true) }}"
    defer_restart: "{{ agent_defer_restart | default(false) }}"
  register: agent_run
  changed_when: agent_run is changed and not (agent_check_only | default(false))
  vars:
    agent_build: >-
      {{ agent_archives.results | selectattr('item', 'eq', ansible_facts['swarm_host']['platform']) | first }}

# An agent that an earlier run has broken fails here. Each retry would otherwise break one more.
- name: Stop if a host refused the agent
  ansible.builtin.assert:
    that: agent_refusing | length == 0
    fail_msg: "The run stops before it restarts other agents. See the errors of {{ agent_refusing | join(', ') }}."
    quiet: true
  run_once: true
  any_errors_fatal: true
  when: ansible_play_hosts | length < ansible_play_hosts_all | length
  vars:
    agent_runs: "{{ ansible_play_hosts_all | map('extract', hostvars) | map(attribute='agent_run', default={}) | list }}"
    agent_stop: "agent_run.{{ 'failed' if agent_runs | map(attribute='deferred', default=false) is any else 'refused' }}"
    agent_refusing: >-
      {{ ansible_play_hosts_all | map('extract', hostvars) | selectattr(agent_stop, 'defined') | selectattr(agent_stop)
         | map(attribute='inventory_hostname') | list }}

---
- name: Check whether the agent must change
  ansible.builtin.include_role:
    name: agent
    apply:
      check_mode: true
  vars:
    agent_check_only: true

- name: Check whether the engine must change
  swarm.cluster.swarm_engine:
    version: "{{ swarm_upgrade_engine_version }}"
    packages: "{{ swarm_upgrade_engine_packages | default(omit, true) }}"
    options: "{{ swarm_engine_daemon_options }}"
    exact: "{{ swarm_exact }}"
  check_mode: true
  # Only the task that upgrades the engine reports a change.
  changed_when: false
  register: upgrade_engine
  when: swarm_upgrade_engine_version | length > 0

- name: Read the node
  swarm.cluster.swarm_node_info:
    name: ["{{ upgrade_node }}"]
  delegate_to: "{{ upgrade_asked }}"
  register: upgrade_before

- name: Check that the node can be drained
  swarm.cluster.swarm_node:
    name: "{{ upgrade_node }}"
    availability: drain
    drop_writes: "{{ swarm_drop_writes }}"
    accept: "{{ swarm_drain_accept }}"
  delegate_to: "{{ upgrade_asked }}"
  check_mode: true
  changed_when: false
  register: upgrade_drainable
  when:
    - swarm_upgrade_drain | bool
    - (agent_run.actions | reject('match', 'installed the program') | list + upgrade_engine.actions | default([])) | length > 0
    - upgrade_before.nodes[0].Spec.Availability == 'active'

- name: Let the router's health address fail
  swarm.cluster.swarm_node:
    name: "{{ upgrade_node }}"
    labels: {swarm.cluster.leaving: upgrade}
  delegate_to: "{{ upgrade_asked }}"
  register: upgrade_leaving
  when:
    - swarm_router_notice | int > 0 and agent_router | bool
    - (agent_run.actions + upgrade_engine.actions | default([])) | length > 0
    - (upgrade_before.nodes[0].Spec.Labels | default({})).get('swarm.cluster.leaving', 'upgrade') == 'upgrade'

- name: Give load balancers notice
  ansible.builtin.include_tasks: router_notice.yml
  vars:
    notice_nodes: "{{ upgrade_before.nodes }}"
  when: upgrade_leaving is not skipped

# If this run is interrupted, the label shows the next run that the playbook drained the node, not the user.
- name: Drain the node
  swarm.cluster.swarm_node:
    name: "{{ upgrade_node }}"
    availability: drain
    drop_writes: "{{ swarm_drop_writes }}"
    accept: "{{ swarm_drain_accept }}"
    labels: {swarm.cluster.upgrade: drained}
    ignore_services: "{{ swarm_upgrade_ignore_services }}"
    wait_timeout: "{{ swarm_drain_timeout | int }}"
  delegate_to: "{{ upgrade_asked }}"
  register: upgrade_drained
  when: upgrade_drainable is not skipped

- name: Upgrade the engine
  swarm.cluster.swarm_engine:
    version: "{{ swarm_upgrade_engine_version }}"
    packages: "{{ swarm_upgrade_engine_packages | default(omit, true) }}"
    options: "{{ swarm_engine_daemon_options }}"
    exact: "{{ swarm_exact }}"
  when: swarm_upgrade_engine_version | length > 0

- name: Upgrade the agent
  ansible.builtin.include_role:
    name: agent

- name: Wait until the node is ready and all services have their tasks
  swarm.cluster.swarm_ready:
    nodes: ["{{ upgrade_node }}"]
    routers: true
    drained_slots: true
    ignore_services: "{{ [upgrade_ignored, upgrade_drained.stopped_services | default([])] | flatten }}"
    wait_timeout: "{{ swarm_upgrade_timeout | int }}"
  delegate_to: "{{ upgrade_asked }}"
  vars:
    upgrade_ignored: "{{ swarm_upgrade_ignore_services.split(',') if swarm_upgrade_ignore_services is string else swarm_upgrade_ignore_services }}"

- name: Make the node active again
  swarm.cluster.swarm_node:
    name: "{{ upgrade_node }}"
    availability: active
    labels_to_remove: [swarm.cluster.upgrade]
  delegate_to: "{{ upgrade_asked }}"
  register: upgrade_activated
  when: upgrade_drained is changed or 'swarm.cluster.upgrade' in upgrade_before.nodes[0].Spec.Labels | default({})

- name: Wait for the slots whose volumes have stayed on the node
  swarm.cluster.swarm_ready:
    nodes: ["{{ upgrade_node }}"]
    ignore_services: "{{ swarm_upgrade_ignore_services }}"
    wait_timeout: "{{ swarm_upgrade_timeout | int }}"
  delegate_to: "{{ upgrade_asked }}"
  when: upgrade_activated is not skipped

- name: Let the router's health address pass again
  swarm.cluster.swarm_node:
    name: "{{ upgrade_node }}"
    labels_to_remove: [swarm.cluster.leaving]
  delegate_to: "{{ upgrade_asked }}"
  register: upgrade_back
  when: upgrade_leaving is changed or (upgrade_before.nodes[0].Spec.Labels | default({})).get('swarm.cluster.leaving') == 'upgrade'

- name: Let load balancers return before the next router leaves
  ansible.builtin.include_tasks: router_notice.yml
  vars:
    notice_nodes: "{{ upgrade_before.nodes }}"
  when: upgrade_back is not skipped

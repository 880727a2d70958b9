---
# Needs the plan of the role cluster.
- name: Read tokens and addresses from a manager
  swarm.cluster.swarm_join_token_info:
  delegate_to: "{{ cluster_plan.seed }}"
  run_once: true
  no_log: true
  register: node_token
  when: cluster_plan.newcomers | length > 0

# Managers join one at a time, because each new manager changes the quorum.
- name: Join as a manager
  swarm.cluster.swarm_cluster:
    state: joined
    advertise_addr: "{{ node_address }}"
    data_path_addr: "{{ ansible_facts['swarm_host']['data_path_address'] | default(omit, true) }}"
    join_token: "{{ node_token.manager }}"
    published_ports: "{{ node_token.published_ports.manager }}"
    allow: "{{ swarm_preflight_accept | select('match', 'port:') | list }}"
    remote_addrs: "{{ node_managers }}"
    reconnect: true
    listen_addr: "{{ swarm_cluster_settings.listen_addr | default(omit) }}"
    wait_timeout: "{{ swarm_cluster_settings.wait_timeout | default(swarm_cluster_wait_timeout) }}"
  when:
    - inventory_hostname in cluster_plan.newcomers
    - inventory_hostname in groups['managers']
  throttle: 1
  register: node_joined_manager

- name: Join as a worker
  swarm.cluster.swarm_cluster:
    state: joined
    advertise_addr: "{{ node_address }}"
    data_path_addr: "{{ ansible_facts['swarm_host']['data_path_address'] | default(omit, true) }}"
    join_token: "{{ node_token.worker }}"
    published_ports: "{{ node_token.published_ports.worker }}"
    allow: "{{ swarm_preflight_accept | select('match', 'port:') | list }}"
    remote_addrs: "{{ node_managers }}"
    reconnect: true
    listen_addr: "{{ swarm_cluster_settings.listen_addr | default(omit) }}"
    wait_timeout: "{{ swarm_cluster_settings.wait_timeout | default(swarm_cluster_wait_timeout) }}"
  when:
    - inventory_hostname in cluster_plan.newcomers
    - inventory_hostname not in groups['managers']
  register: node_joined_worker

- name: Set role, availability and labels of each node
  swarm.cluster.swarm_node:
    name: "{{ node_id or ansible_facts['swarm_host']['hostname'] }}"
    role: "{{ 'manager' if inventory_hostname in groups['managers'] else 'worker' }}"
    availability: "{{ swarm_cluster_node_availability | default(omit, true) }}"
    drop_writes: "{{ swarm_drop_writes }}"
    accept: "{{ swarm_drain_accept }}"
    router: "{{ swarm_router }}"
    labels: "{{ swarm_cluster_node_labels | default({}, true) }}"
    labels_state: "{{ 'exact' if swarm_exact | bool else 'merge' }}"
    wait_timeout: "{{ swarm_cluster_settings.wait_timeout | default(swarm_cluster_wait_timeout) }}"
  delegate_to: "{{ cluster_plan.seed }}"
  register: node_set

- name: Warn about labels that the inventory lacks
  ansible.builtin.debug:
    msg: >-
      {{ inventory_hostname }} keeps labels that swarm_cluster_node_labels lacks: {{ node_leftovers | join(', ') }}.
      {{ 'Services are placed by them.' if swarm_exact | bool else 'With swarm_exact, those that no service uses are removed.' }}
  when: node_leftovers | length > 0 and not (ansible_check_mode and swarm_exact | bool)
  vars:
    node_leftovers: >-
      {{ node_set.node.labels | default({}) | reject('match', 'swarm[.]')
         | reject('in', swarm_cluster_node_labels | default({}, true) | map('string') | list) | list }}

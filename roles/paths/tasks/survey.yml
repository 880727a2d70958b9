---
- name: Send probes between all addresses of the hosts
  swarm.cluster.swarm_netcheck:
    step: start
    name: "{{ inventory_hostname }}"
    peers: "{{ paths_plan.peers }}"
    candidates: "{{ paths_plan.candidates }}"
    absent: "{{ paths_plan.working }}"
    managers: []
    ports: "{{ paths_ports }}"
    run: "{{ paths_run }}"
  when: inventory_hostname in paths_plan.peers

- name: Read which addresses reach each other
  swarm.cluster.swarm_netcheck:
    step: collect
    name: "{{ inventory_hostname }}"
    peers: "{{ paths_plan.peers }}"
    managers: []
    run: "{{ paths_run }}"
    wait_timeout: 2
  when: inventory_hostname in paths_plan.peers
  register: paths_probed

- name: Choose the addresses that reach each other
  ansible.builtin.set_fact:
    paths_plan: "{{ paths_facts | swarm.cluster.path_plan(paths_settings, paths_reports.values() | list) }}"
  run_once: true

---
# The probes run in the background between the two tasks, so any number of forks will do.
- name: Send probes to the other hosts
  swarm.cluster.swarm_netcheck:
    step: start
    name: "{{ inventory_hostname }}"
    peers: "{{ paths_peers }}"
    data_paths: "{{ paths_plan.data_paths }}"
    absent: "{{ paths_plan.absent if inventory_hostname in paths_plan.new else {} }}"
    managers: "{{ paths_plan.managers }}"
    ports: "{{ paths_ports }}"
    encrypted: "{{ paths_plan.encrypted }}"
    run: "{{ paths_run }}"
    wait_timeout: "{{ swarm_netcheck_timeout }}"
  when: inventory_hostname in paths_plan.peers

- name: Wait for the probes of the other hosts
  swarm.cluster.swarm_netcheck:
    step: collect
    name: "{{ inventory_hostname }}"
    peers: "{{ paths_peers }}"
    managers: "{{ paths_plan.managers }}"
    run: "{{ paths_run }}"
    wait_timeout: "{{ swarm_netcheck_timeout }}"
  when: inventory_hostname in paths_plan.peers
  register: paths_probed

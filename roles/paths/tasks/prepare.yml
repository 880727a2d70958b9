---
- name: Find out which addresses reach each other
  ansible.builtin.include_tasks: survey.yml
  when: paths_plan.needs_survey

- name: Admit the cluster's hosts in the firewall
  swarm.cluster.swarm_firewall:
    hosts: "{{ paths_plan.admitted }}"
    purge: "{{ paths_plan.is_complete }}"
    ports: "{{ paths_ports }}"
    router: "{{ swarm_router | bool and swarm_router_firewall | bool }}"
    router_address: "{{ swarm_router_address or '' }}"
  when:
    - swarm_firewall | bool
    - ansible_facts['swarm_host']['filters'] | length > 0
  ignore_errors: "{{ paths_plan.new | length == 0 }}"  # members have come this far without our rules
  register: paths_opened

- name: Warn about a firewall that refuses the rules
  ansible.builtin.debug:
    msg: >-
      The firewall of {{ inventory_hostname }} may lack the cluster's rules.
      {{ paths_opened.stderr | default('') or paths_opened.msg | default('') }}
  when: paths_opened is failed

- name: Test the paths of new hosts
  ansible.builtin.include_tasks: check.yml
  when: paths_plan.peers | length > 0 or paths_plan.notes | length > 0

---
# Part of adopt.yml. A host that cannot be read matters only if it has tasks, and swarm_export_file then names it.
- name: Read the secrets and volumes of the nodes
  swarm.cluster.swarm_export_host_info:
    socket: "{{ swarm_adopt_socket }}"
  delegate_to: "{{ item }}"
  loop: "{{ [inventory_hostname] | union(q('ansible.builtin.inventory_hostnames', swarm_adopt_hosts)) }}"
  failed_when: false
  ignore_unreachable: true
  no_log: true
  register: adopt_surveys

- name: Show why a host was not read
  ansible.builtin.debug:
    msg: "{{ adopt_unread | items2dict(key_name='item', value_name='msg') }}"
  vars:
    adopt_unread: "{{ adopt_surveys.results | rejectattr('host', 'defined') }}"
  when: adopt_unread | length > 0

- name: Write the encrypted file
  swarm.cluster.swarm_export_file:
    dest: "{{ swarm_adopt_save }}"
    export: "{{ adopt_old.export }}"
    hosts: "{{ adopt_surveys.results | selectattr('host', 'defined') | map(attribute='host') }}"
    secrets: "{{ swarm_adopt_secrets }}"
    allow: "{{ swarm_adopt_allow }}"

- name: Check that a switch on the same hosts is prepared
  when: inventory_hostname in adopt_members
  vars:
    adopt_members: "{{ groups['managers'] | default([]) + groups['workers'] | default([]) }}"
  block:
    - name: Look for the agents
      swarm.cluster.swarm_info:
      check_mode: true
      delegate_to: "{{ item }}"
      loop: "{{ adopt_surveys.results | selectattr('host', 'defined') | map(attribute='item') | intersect(adopt_members) }}"
      register: adopt_agents

    - name: Check that each host has an agent
      ansible.builtin.assert:
        that: adopt_bare | length == 0
        fail_msg: >-
          The export is saved, but no agent runs on {{ adopt_bare | join(', ') }}. Run site.yml --skip-tags cluster before
          you stop the Swarm, or the services stay down during the installation.
        quiet: true
      vars:
        adopt_bare: "{{ adopt_agents.results | selectattr('local_state', 'eq', 'absent') | map(attribute='item') | sort }}"

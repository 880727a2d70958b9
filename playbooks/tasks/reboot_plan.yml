---
- name: Identify the host
  swarm.cluster.swarm_reboot:
    controller:
      - "{{ lookup('ansible.builtin.file', '/proc/sys/kernel/random/boot_id', errors='ignore') | default('', true) }}"
      - "{{ lookup('ansible.builtin.file', '/proc/1/stat', errors='ignore') | default('', true) }}"
  register: reboot_identity

- name: Read the nodes
  swarm.cluster.swarm_info:
  delegate_to: "{{ groups['swarm_answering'] | first }}"
  run_once: true
  register: reboot_cluster

- name: Put the hosts in order
  ansible.builtin.set_fact:
    reboot_turns: "{{ reboot_cluster.nodes | swarm.cluster.reboot_turns(reboot_identities, swarm_reboot_if_needed | bool) }}"
  vars:
    reboot_identities: "{{ dict(ansible_play_hosts | zip(ansible_play_hosts | map('extract', hostvars, 'reboot_identity'))) }}"
  run_once: true

# The user learns of all costs before the first reboot. While a host is away, the answers for the others would be wrong.
- name: Check what each reboot would cost
  swarm.cluster.swarm_absence:
    name: "{{ reboot_identity.node_id }}"
    accept: "{{ swarm_reboot_accept }}"
    drop_writes: "{{ swarm_drop_writes }}"
    ignore_services: "{{ swarm_reboot_ignore_services }}"
    wait_timeout: "{{ swarm_reboot_timeout | int }}"
  delegate_to: "{{ groups['swarm_answering'] | first }}"
  register: reboot_preview
  when: inventory_hostname in reboot_turns | map(attribute='host') and not reboot_turns[0].resumes

- name: Plan the reboot
  ansible.builtin.set_fact:
    reboot_costs: "{{ reboot_preview.costs | default(['not known before the reboot that has begun is finished']) }}"
  changed_when: ansible_check_mode
  when: inventory_hostname in reboot_turns | map(attribute='host')

- name: Show the costs
  ansible.builtin.debug:
    var: reboot_costs
  when: ansible_check_mode and reboot_costs is defined

- name: Remember the order
  ansible.builtin.add_host:
    name: "{{ item.host }}"
    groups: [reboot_in_turn]
  loop: "{{ reboot_turns }}"
  changed_when: false
  when: not ansible_check_mode and reboot_acts | default(true)

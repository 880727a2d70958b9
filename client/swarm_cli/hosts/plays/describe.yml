---
# Tells the command swarm how Ansible would reach each host. It connects to none.
# `described_variables` names further variables. Their values come as text.
- name: Read the inventory
  hosts: managers:workers
  gather_facts: false
  vars:
    # Unlike a task's variables, these lack the connection's defaults.
    own: "{{ hostvars[inventory_hostname] }}"
  tasks:
    - name: Read the inventory
      ansible.builtin.set_fact:
        described:
          manager: "{{ 'managers' in group_names }}"
          router: "{{ own.swarm_router | default(false) | bool }}"
          firewall: "{{ own.swarm_firewall | default(true) | bool }}"
          connection: "{{ own.ansible_connection | default('ssh') }}"
          address: "{{ own.ansible_ssh_host | default(own.ansible_host) | default(inventory_hostname) }}"
          user: "{{ own.ansible_ssh_user | default(own.ansible_user) | default('', true) }}"
          port: "{{ own.ansible_ssh_port | default(own.ansible_port) | default('', true) }}"
          key: "{{ own.ansible_ssh_private_key_file | default(own.ansible_private_key_file) | default('') }}"
          options: >-
            {{ own.ansible_ssh_args | default('') }} {{ own.ansible_ssh_common_args | default('') }}
            {{ own.ansible_ssh_extra_args | default('') }}
          become: >-
            {{ 'ansible_become_password' in own or 'ansible_become_pass' in own
               or 'sudo' not in own.ansible_become_method | default('sudo') }}
          names: "{{ own | select('match', 'swarm_') | list }}"
          variables: >-
            {%- set found = {} -%}
            {%- for name in described_variables | default([]) if name in own -%}
            {%- set _ = found.update({name: own[name] | default('undefined') | string}) -%}
            {%- endfor -%}
            {{ found }}

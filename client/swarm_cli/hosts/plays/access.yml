---
# Lets users open the agent's socket without sudo. `access_users` has a user for each host.
- name: Give the user access to the agent
  hosts: "{{ access_users | default(['all:!all']) | list }}"
  become: true
  gather_facts: false
  vars:
    access_user: "{{ access_users[inventory_hostname] }}"
    access_group: "{{ access_socket.stat.gr_name | default('root') }}"
  tasks:
    - name: Read the group of the agent's socket
      ansible.builtin.stat:
        path: /run/swarm-agent/docker.sock
      register: access_socket

    - name: Give the user access to the agent
      ansible.builtin.user:
        name: "{{ access_user }}"
        groups: ["{{ access_group }}"]
        append: true
      register: access_given
      when: access_group != 'root'

    - name: Explain the access  # noqa: no-handler
      ansible.builtin.debug:
        msg: >-
          {{ access_user }} is now in the group {{ access_group }} on the managers, so that `swarm deploy` needs no sudo.
          That group is as powerful as root on all hosts.
      when: access_given is changed

    - name: Warn that only root has access
      ansible.builtin.debug:
        msg: >-
          only root may use the agent's socket on {{ inventory_hostname }}, so `swarm deploy` needs sudo without a
          password. Set socket_group in swarm_agent_settings to a group of that host, and run `swarm init`.
      when: access_group == 'root'

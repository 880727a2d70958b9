---
# Other playbooks import this one. ansible-core 2.19 does not answer the password prompt of sudo-rs, which Ubuntu 26.04
# has. The keyword become_method would also replace a method that the user has configured. This connects to no host.
- name: Choose the become method
  hosts: "{{ ['managers', 'workers'] | select('in', groups) | join(':') | default('all:!all', true) }}"
  gather_facts: false
  tags: [always]
  tasks:
    - name: Use a become method that knows sudo-rs
      ansible.builtin.set_fact:
        ansible_become_method: swarm.cluster.sudo
      # Tasks are also delegated to hosts outside of --limit.
      loop: "{{ sudo_hosts | select('in', groups['all']) | unique | swarm.cluster.needing_own_sudo(hostvars) }}"
      delegate_to: "{{ item }}"
      delegate_facts: true
      run_once: true
      vars:
        sudo_hosts: "{{ groups['managers'] | default([]) + groups['workers'] | default([]) + [swarm_adopt_from | default('')] }}"

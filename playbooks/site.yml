---
# Forms one cluster from the hosts in the groups managers and workers. `--check --diff` shows what it would change.
# `--skip-tags cluster` installs the agents but does not form the cluster, so it also works on a live Docker Swarm.
# `--tags preflight` only checks the hosts.
- name: Check the inventory
  ansible.builtin.import_playbook: check_inventory.yml

- name: Install engine and agent
  # Ansible starts a process for each host and task. The filter and the test in this pattern make Ansible load its Jinja
  # plugins once, before these processes start. That saves a tenth of the controller's processor time.
  hosts: "{{ ['managers', 'workers'] | select('in', groups) | join(':') | default('all:!all', true) }}"
  strategy: linear
  become: true
  become_method: "{{ lookup('swarm.cluster.become_method') }}"
  gather_facts: false
  environment: "{{ command_environment | default({}) }}"
  roles:
    - role: preflight
      preflight_leaves_address: >-
        {{ ansible_run_tags | intersect(['all', 'cluster', 'paths']) | length > 0
           and ansible_skip_tags | intersect(['cluster', 'paths']) | length == 0 }}
      preflight_install_only: >-
        {{ 'cluster' in ansible_skip_tags or ansible_run_tags | difference(['engine', 'agent']) | length == 0 }}
      tags: [always, preflight]
    - role: paths
      tags: [cluster, paths]
    - role: engine
      tags: [engine]
    # Without this tag, the roles preflight and agent do the same work, with fewer tasks.
    - role: certificates
      tags: [never, certificates]
    - role: agent
      agent_defer_restart: true
      tags: [agent]
  tasks:
    - name: List the hosts whose agent must restart
      ansible.builtin.add_host:
        name: "{{ item }}"
        groups: [agent_restarting]
      loop: >-
        {{ ansible_play_hosts | map('extract', hostvars) | selectattr('agent_run.deferred', 'defined')
           | selectattr('agent_run.deferred') | map(attribute='inventory_hostname') }}
      changed_when: false
      run_once: true
      tags: [agent]

- name: Restart the agents one by one
  hosts: "{{ 'agent_restarting' if 'agent_restarting' in groups else 'all:!all' }}"
  strategy: linear
  become: true
  become_method: "{{ lookup('swarm.cluster.become_method') }}"
  gather_facts: false
  environment: "{{ command_environment | default({}) }}"
  serial: 1
  max_fail_percentage: 0
  roles:
    - role: agent
      tags: [agent]

- name: Form the cluster
  ansible.builtin.import_playbook: form_cluster.yml
  vars:
    form_hosts: managers:workers
  tags: [cluster]

- name: Set up backups and the check for newer images
  hosts: managers
  strategy: linear
  become: true
  become_method: "{{ lookup('swarm.cluster.become_method') }}"
  gather_facts: false
  environment: "{{ command_environment | default({}) }}"
  tasks:
    - name: Set the default backups and the check for newer images
      ansible.builtin.import_role:
        name: cluster
        tasks_from: upkeep
      tags: [cluster, upkeep]

    - name: Keep a copy of the backups off the site
      ansible.builtin.import_role:
        name: cluster
        tasks_from: offsite
      tags: [cluster, offsite]

---
# Copies the networks, configs, secrets, services and node labels of a Docker Swarm into this cluster. swarm_adopt_from
# is one of its managers, reached by SSH. The Swarm is not changed. The first command shows the plan:
#   ansible-playbook playbooks/adopt.yml -e swarm_adopt_from=old-manager
#   ansible-playbook playbooks/adopt.yml -e swarm_adopt_from=old-manager -e swarm_adopt_apply=true -e @secrets.yml
# secrets.yml (in a vault) has swarm_adopt_secrets: {NAME: "VALUE"}. An export file has the secrets itself:
#   ansible-playbook playbooks/adopt.yml -e swarm_adopt_from=old-manager -e swarm_adopt_save=swarm.vault --ask-vault-pass
#   ansible-playbook playbooks/adopt.yml -e swarm_adopt_file=swarm.vault -e swarm_adopt_apply=true --ask-vault-pass
# See docs/how-to/from-swarm.md.
- name: Check the source
  hosts: all:localhost  # whatever --limit leaves
  strategy: linear
  run_once: true
  any_errors_fatal: true
  gather_facts: false
  roles:
    - role: swarm
  tasks:
    - name: Check that there is one source
      ansible.builtin.assert:
        that:
          - (swarm_adopt_from | length > 0) != (swarm_adopt_file | length > 0)
          - swarm_adopt_from in ['', 'localhost'] + groups['all']
        fail_msg: >-
          Set swarm_adopt_from to a manager of the Docker Swarm that is in the inventory, or swarm_adopt_file to an export.
        quiet: true

    - name: Check that the run has its hosts
      ansible.builtin.assert:
        that:
          - swarm_adopt_from in [''] + ansible_play_hosts_all
          - swarm_adopt_save | length > 0 or groups['managers'] | default([]) | intersect(ansible_play_hosts_all) | length > 0
        fail_msg: The inventory and --limit must include swarm_adopt_from and, for an import, a host of the group managers.
        quiet: true

    - name: Check that a run either saves or imports
      ansible.builtin.assert:
        that: not (swarm_adopt_save and (swarm_adopt_file or swarm_adopt_apply | bool))
        fail_msg: swarm_adopt_save only saves an export. Import it in a second run, with swarm_adopt_file.
        quiet: true

- name: Read the Docker Swarm
  hosts: "{{ swarm_adopt_from | default('') or 'all:!all' }}"
  strategy: linear
  become: true
  become_method: "{{ lookup('swarm.cluster.become_method') }}"
  gather_facts: false
  roles:
    - role: swarm
  tasks:
    - name: Export its objects
      swarm.cluster.swarm_export_info:
        socket: "{{ swarm_adopt_socket }}"
      register: adopt_old

    - name: Save the export
      ansible.builtin.include_tasks: tasks/save_export.yml
      when: swarm_adopt_save | length > 0

- name: Find a manager
  ansible.builtin.import_playbook: find_manager.yml
  when: not swarm_adopt_save | default('')

- name: Import the objects
  hosts: "{{ 'swarm_answering[0]' if 'swarm_answering' in groups else 'all:!all' }}"
  strategy: linear
  become: true
  become_method: "{{ lookup('swarm.cluster.become_method') }}"
  gather_facts: false
  roles:
    - role: swarm
  tasks:
    - name: Import the objects, or plan the import
      swarm.cluster.swarm_import:
        export: "{{ hostvars[swarm_adopt_from].adopt_old.export if swarm_adopt_from else omit }}"
        src: "{{ swarm_adopt_file if swarm_adopt_file else omit }}"
        secrets: "{{ swarm_adopt_secrets }}"
        services: "{{ swarm_adopt_services | default(omit) }}"
        nodes: "{{ swarm_adopt_nodes }}"
        allow: "{{ swarm_adopt_allow }}"
        keep_subnets: "{{ swarm_adopt_keep_subnets | bool }}"
        replicas: "{{ swarm_adopt_replicas | default(omit) }}"
        registry_auth: "{{ swarm_registry_auth }}"
        with_registry_auth: "{{ swarm_with_registry_auth | bool }}"
      check_mode: "{{ ansible_check_mode or not swarm_adopt_apply | bool }}"
      changed_when: swarm_adopt_apply | bool and adopt_plan.actions | default([]) | length > 0
      register: adopt_plan

    - name: Show the plan
      ansible.builtin.debug:
        msg: "{{ adopt_plan.actions if swarm_adopt_apply | bool and adopt_plan.actions else adopt_plan | swarm.cluster.adoption_text }}"

    - name: Check that everything is imported
      ansible.builtin.assert:
        that: adopt_plan.complete
        fail_msg: "{{ ['The import is incomplete. Correct this, and run it again:'] + adopt_plan.left_out + adopt_plan.conflicts }}"
        quiet: true
      when: swarm_adopt_apply | bool

    - name: Wait until all services run
      swarm.cluster.swarm_ready:
        wait_timeout: "{{ swarm_adopt_timeout | int }}"
      when:
        - swarm_adopt_apply | bool
        - not ansible_check_mode

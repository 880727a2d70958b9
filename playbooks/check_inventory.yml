---
# Other playbooks import this one. Without it, a run with a wrong inventory or --limit would do nothing and succeed.
# The run needs one host of the pattern `check_needs`. By default, the playbook works on all managers and workers.
- name: Check the inventory
  # --limit also excludes localhost. With an empty inventory, no task would run, so the pattern itself fails.
  # Ansible's main process evaluates the pattern, so its first line loads our filters for all tasks. Otherwise, the
  # process of each task would compile them and the client library again.
  hosts: >-
    {%- set _loaded = {} | swarm.cluster.findings_text -%}
    {{ 'localhost' if not ansible_limit | default('')
       else 'localhost:all' if groups['all'] or 'localhost' in ansible_limit
       else undef(hint='The inventory has no hosts. Check the path after -i.') }}
  strategy: linear
  connection: local
  gather_facts: false
  tags: [always]
  tasks:
    - name: Check that the run has its hosts
      ansible.builtin.assert:
        that: check_problems | length == 0
        fail_msg: "{{ check_problems | join(' ') }}"
        quiet: true
      run_once: true
      any_errors_fatal: true
      vars:
        check_problems: "{{ q('swarm.cluster.inventory_problems', check_needs | default('')) }}"

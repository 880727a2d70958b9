---
# Other playbooks import this one. Without it, a run with a wrong inventory would do nothing and succeed.
- name: Check the inventory
  hosts: localhost
  connection: local
  gather_facts: false
  tags: [always]
  tasks:
    - name: Check that the inventory has managers
      ansible.builtin.assert:
        that: groups['managers'] | default([]) | length > 0
        fail_msg: >-
          The inventory {{ ansible_inventory_sources | default([]) | join(', ') }} has no host in the group managers. Add
          your hosts as in inventories/three-nodes.yml, or choose another file with -i.
        quiet: true

---
- name: Check that the lab runs as root
  ansible.builtin.assert:
    that: lab_driver == 'qemu' or lookup('ansible.builtin.pipe', 'id -u') == '0'
    fail_msg: The lab creates network namespaces and starts an engine. Run it as root.
    quiet: true

- name: Create or remove the lab
  ansible.builtin.include_tasks: "{{ lab_driver }}_{{ lab_state }}.yml"

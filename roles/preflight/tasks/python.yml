---
- name: Install and use the distribution's Python
  vars:
    preflight_python: "{{ ansible_facts['swarm_host']['findings'] | selectattr('command', 'defined') | first }}"
  block:
    - name: Install Python
      ansible.builtin.raw: "{{ preflight_python.command }}"
      args:
        executable: /bin/sh
      changed_when: true
      any_errors_fatal: true

    # Later runs discover it by themselves.
    - name: Use the new Python
      ansible.builtin.set_fact:
        ansible_python_interpreter: "{{ preflight_python.interpreter }}"

- name: Read the facts that need Python
  ansible.builtin.import_tasks: facts.yml

- name: Check the feature levels that these facts tell
  ansible.builtin.import_tasks: level.yml

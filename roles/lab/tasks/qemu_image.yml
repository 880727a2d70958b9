---
- name: Check that the hosts can be virtual machines
  ansible.builtin.assert:
    that: lab_engine != 'bare'
    fail_msg: Only the driver container has bare hosts.
    quiet: true

- name: Look for missing programs
  swarm.lab.lab_info:
    programs: "{{ lab_vm_programs }}"
  register: lab_found

- name: Install missing programs
  ansible.builtin.apt:
    name: "{{ lab_found.missing }}"
    update_cache: true
    install_recommends: false
  when: lab_found.missing | length > 0

- name: Build the VMs' image
  swarm.lab.lab_vm_image:
    cache: "{{ lab_root }}/.cache/lab"
    source: "{{ role_path }}/files/vm-image"
    base: "{{ role_path }}/files/host-image"
    engine: "{{ lab_engine }}"
    mirrors: "{{ lab_mirrors }}"
  register: lab_vm_disk

---
- name: Look for missing programs
  swarm.lab.lab_info:
    programs: "{{ lab_programs }}"
  register: lab_found

- name: Install missing programs
  ansible.builtin.apt:
    name: "{{ lab_found.missing }}"
    update_cache: true
  when: lab_found.missing | length > 0

- name: Start a container engine
  swarm.lab.lab_engine:
    root: "{{ lab_root }}"

- name: Build the hosts' image
  swarm.lab.lab_image:
    root: "{{ lab_root }}"
    source: "{{ role_path }}/files/host-image"
    engine: "{{ lab_engine }}"
    engine_folder: "{{ lab_engine_folder }}"
    mirrors: "{{ lab_mirrors }}"
  register: lab_host_image

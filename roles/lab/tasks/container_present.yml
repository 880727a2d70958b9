---
- name: Prepare an engine and the hosts' image
  ansible.builtin.include_tasks: container_image.yml

- name: Start the hosts
  swarm.lab.lab_hosts:
    root: "{{ lab_root }}"
    image: "{{ lab_host_image.tag }}"
    count: "{{ lab_hosts }}"
    subnet: "{{ lab_subnet }}"
  register: lab_made

- name: Write the inventory
  ansible.builtin.template:
    src: inventory.yml.j2
    dest: "{{ lab_inventory }}"
    mode: "0644"
  vars:
    lab_members: "{{ lab_made.hosts }}"
  # In check mode on a machine without an engine, the addresses are not known yet.
  when: lab_made.hosts | length > 0

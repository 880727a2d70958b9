---
- name: Check that the engine has the image store
  ansible.builtin.assert:
    that: lab_image_store == 'classic' or lab_engine | string != '20.10'
    fail_msg: Engine 20.10 has no containerd image store. Choose the classic store or a newer engine.
    quiet: true

- name: Prepare an engine and the hosts' image
  ansible.builtin.include_tasks: container_image.yml

- name: Start the hosts
  swarm.lab.lab_hosts:
    root: "{{ lab_root }}"
    image: "{{ lab_host_image.tag }}"
    count: "{{ lab_hosts }}"
    subnet: "{{ lab_subnet }}"
    image_store: "{{ lab_image_store }}"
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

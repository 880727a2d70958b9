---
- name: Prepare the programs and the image
  ansible.builtin.import_tasks: qemu_image.yml

- name: Start the VMs
  swarm.lab.lab_vms:
    directory: "{{ lab_directory }}"
    image: "{{ lab_vm_disk.directory }}"
    count: "{{ lab_hosts }}"
    memory: "{{ lab_memory }}"
    subnet: "{{ lab_subnet }}"
  register: lab_made

- name: Write the inventory
  ansible.builtin.template:
    src: inventory.yml.j2
    dest: "{{ lab_inventory }}"
    mode: "0644"
  vars:
    lab_members: "{{ lab_made.hosts }}"

---
# Copies the services' image to the hosts as a file, because they cannot reach a registry. site.yml starts their engines
# later.
- name: Build the service image
  hosts: localhost
  gather_facts: false
  vars:
    prepare_root: "{{ lookup('ansible.builtin.env', 'MOLECULE_PROJECT_DIRECTORY') }}"
  tasks:
    - name: Start the local engine and build the base image
      ansible.builtin.include_role:
        name: lab
        tasks_from: container_image

    - name: Build the image archive
      ansible.builtin.command:
        argv: ["{{ prepare_root }}/tests/lab/lab", archives, --base, "{{ lab_host_image.tag }}", whoami]
      changed_when: false
      register: prepare_archive

- name: Prepare the hosts
  hosts: managers:workers
  gather_facts: false
  tasks:
    - name: Lengthen the time slices of emulated processors
      ansible.builtin.script:
        cmd: "{{ lookup('ansible.builtin.env', 'MOLECULE_PROJECT_DIRECTORY') }}/tests/support/long_slices.sh"
      changed_when: true

    - name: Copy the image archive to the hosts
      ansible.builtin.copy:
        src: "{{ hostvars['localhost'].prepare_archive.stdout }}"
        dest: /root/whoami.tar
        mode: "0600"

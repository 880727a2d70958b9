---
# Copies the services' image to the hosts as a file, because they cannot reach a registry. site.yml starts their engines
# later.
- name: Make the image of the services
  hosts: localhost
  gather_facts: false
  vars:
    prepare_root: "{{ lookup('ansible.builtin.env', 'MOLECULE_PROJECT_DIRECTORY') }}"
  tasks:
    - name: Have an engine on this machine, and the image that tiny images are taken from
      ansible.builtin.include_role:
        name: lab
        tasks_from: container_image

    - name: Make the archive
      ansible.builtin.command:
        argv: ["{{ prepare_root }}/tests/lab/lab", archives, --base, "{{ lab_host_image.tag }}", whoami]
      changed_when: false
      register: prepare_archive

- name: Bring it to the hosts
  hosts: managers:workers
  gather_facts: false
  tasks:
    - name: Copy it
      ansible.builtin.copy:
        src: "{{ hostvars['localhost'].prepare_archive.stdout }}"
        dest: /root/whoami.tar
        mode: "0600"

---
# Creates hosts on this machine for a test cluster. Then run: ansible-playbook -i inventories/lab.yml site.yml
- name: Create hosts on this machine
  hosts: localhost
  strategy: linear
  connection: local
  gather_facts: false
  vars:
    ansible_python_interpreter: "{{ ansible_playbook_python }}"
  roles:
    - role: lab

---
# The default inventory contains only this machine, so `ansible-playbook site.yml` needs no -i.
all:
  children:
    managers:
      hosts:
        localhost:
          ansible_connection: local
          ansible_python_interpreter: "{{ ansible_playbook_python }}"
    workers:
      hosts: {}

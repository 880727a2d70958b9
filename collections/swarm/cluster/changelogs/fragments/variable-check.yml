---
bugfixes:
  - playbooks - the check of the variables no longer copies the variables of all hosts for each host. It delayed the
    start of every playbook, most of all with large inventories.

---
# The whole role, for your own playbooks. playbooks/form_cluster.yml runs the second step only on hosts that need it.
- name: Create the cluster or update its settings
  ansible.builtin.import_tasks: create.yml

- name: Join the cluster and configure the nodes
  ansible.builtin.import_role:
    name: node

- name: Set the default backups and the check for newer images
  ansible.builtin.import_tasks: upkeep.yml

- name: Keep a copy of the backups off the site
  ansible.builtin.import_tasks: offsite.yml

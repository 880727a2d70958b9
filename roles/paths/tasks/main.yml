---
# Needs the facts of the role preflight. It needs no engine and no agent, so a closed port shows before they are installed.
- name: Plan the paths
  ansible.builtin.import_tasks: plan.yml

# Members without a firewall skip one task instead of many.
- name: Prepare the paths
  ansible.builtin.include_tasks: prepare.yml
  when: paths_plan.has_work

---
# Brings a cluster back on the empty hosts of the inventory, after all of its hosts were lost:
#   ansible-playbook -i mine.yml playbooks/restore_cluster.yml -e swarm_backup_repository=s3:https://HOST/BUCKET \
#     -e swarm_backup_access_file=keys.env -e swarm_backup_key_file=cluster.key
# It installs the hosts, restores the state and the volumes, removes the old nodes, and turns the backups on again.
# Run it again after an interruption. Beside a cluster that still runs, add -e swarm_restore_trial=true.
# The first manager reads the repository, so `--check` shows the plan only if it has the agent. `--tags plan` installs
# that, and stops after the plan.
- name: Plan the restore
  ansible.builtin.import_playbook: restore_plan.yml
  tags: [plan]

- name: Carry out the plan
  ansible.builtin.import_playbook: restore_steps.yml

---
minor_changes:
  - "``pip install git+URL`` installs Ansible and the whole collection, so ``ansible-playbook swarm.cluster.site`` works
    from any folder."
  - swarm_cluster - warns if ``data_path_port`` or ``default_addr_pool`` differs from an existing cluster.
  - playbooks - the variable names of version 0.3, without the prefix ``swarm_``, work in every release. If both names are
    set, the one with the prefix wins. The role and the tag ``certificates`` work too.
  - playbooks - a variable name that looks misspelt causes a warning.
  - nodes inventory plugin - sets ``swarm_node_summary``, which ``-e swarm_node=NAME`` does not hide.
  - site.yml - gives a cloned host its own identity, and reconnects members that cannot find a manager that moved.
  - status.yml - lists hosts whose agent is behind, or below the cluster's feature level.
bugfixes:
  - playbooks - ``swarm_cluster_settings`` passes on every setting of the module ``swarm_cluster``. An unknown key there or
    in ``swarm_engine_packages`` stops the run, and the message names the nearest key.
  - playbooks - relative paths of certificates and keys start at the directory where Ansible was started.
  - cluster role - also joins the other hosts when your own playbook uses it without the role ``node``.

---
- name: Configure and run the engine
  swarm.cluster.swarm_engine:
    # Only playbooks/upgrade.yml changes the version or packages of an installed engine.
    version: "{{ engine_missing | ternary(swarm_engine_version, '') | default(omit, true) }}"
    packages: "{{ engine_missing | ternary(swarm_engine_packages[engine_family] | default([]), []) | default(omit, true) }}"
    options: "{{ {} if ansible_facts['swarm_host']['engine_in_swarm'] | default(false) else swarm_engine_daemon_options }}"
    exact: "{{ swarm_exact }}"
  vars:
    engine_missing: "{{ ansible_facts['swarm_host']['engine_path'] == '' }}"
    engine_family: "{{ {'apt': 'debian', 'dnf': 'rhel'}[ansible_facts['swarm_host']['package_manager']] | default('') }}"

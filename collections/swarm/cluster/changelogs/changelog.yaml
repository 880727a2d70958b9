ancestor: null
releases:
  0.1.0:
    changes:
      release_summary: 'First version: ``swarm_host_facts``, ``swarm_engine``, ``swarm_context``,
        ``swarm_agent``, ``swarm_cluster``,

        ``swarm_join_token_info``, ``swarm_node``, ``swarm_service``, ``swarm_info``.'
    release_date: '2026-11-02'
  0.2.0:
    changes:
      minor_changes:
      - New modules ``swarm_network``, ``swarm_secret``, ``swarm_config``, ``swarm_stack``,
        ``swarm_join_token``, ``swarm_certificate``, and an info module for each kind
        of object.
      - New inventory plugin ``nodes``, callback ``times`` and module ``swarm_ready``.
        The new modules ``swarm_export_info`` and ``swarm_import`` migrate a Docker
        Swarm.
      - swarm_agent - ``state=absent`` removes the agent.
      - swarm_cluster - rotates the root certificate, unlocks a manager, and supports
        external certificate authorities and all raft settings.
      - swarm_node - supports the states ``joined`` and ``left``. It demotes a manager
        before the node leaves, and refuses if the remaining managers would have no
        quorum.
      - swarm_service - supports every option of the API, and the states ``scaled``,
        ``restarted`` and ``rolled_back``.
    release_date: '2026-11-20'
  0.3.0:
    changes:
      minor_changes:
      - membership_plan - does not create a cluster while a manager is unreachable.
      - named_node - new filter that finds a node by its host's name in the inventory,
        its hostname or its id.
      - swarm_agent - the option ``defer_restart`` postpones the restart on cluster
        members, so that the agents can restart one by one.
      - swarm_agent - uses the Python that Ansible uses on the host, and waits until
        a restarted host is back in its cluster.
      - swarm_engine - installs a missing engine, and can install a specific version.
        It replaces an engine with a different package only on request.
      - swarm_host_facts - prefers the only private address of a host to its public
        one, and supports ``data_path_address``.
    release_date: '2026-12-21'
  0.4.0:
    changes:
      major_changes:
      - All variables of the playbooks and roles begin with ``swarm_``. They are checked
        before anything is changed.
      - The collection includes all playbooks, roles and agents, so that ``ansible-playbook
        swarm.cluster.site`` works without a clone of the repository and without a
        package index.
      minor_changes:
      - The collection supports ansible-core 2.16 and later.
      - agent - runs on Docker Engine 20.10 to 28.5, and keeps working when the engine
        is upgraded.
      - agent - logs each cluster change and its author to the journal.
      - swarm_agent - the option ``checksum`` makes a host reject an archive that
        differs from the controller's.
      - swarm_service, swarm_network, swarm_secret, swarm_config, swarm_stack - accept
        the options of the equivalent ``community.docker`` modules.
      security_fixes:
      - The agent's systemd unit is a sandbox. The agent keeps only the capabilities
        and folders that it needs.
      - agent - accepts VXLAN packets only from hosts of the cluster, and only for
        published ports.
      - agent - checks and limits what nodes report, so that a faulty node harms only
        itself.
      - agent - creates a new gossip key when a node is removed.
      - agent - uses a task's gossiped address only when the leader signed it.
    fragments:
    - checksum.yml
    - community-docker.yml
    - sandbox.yml
    - tarball.yml
    - trust.yml
    - variables.yml
    release_date: '2026-12-24'

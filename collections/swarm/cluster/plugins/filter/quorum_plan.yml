---
DOCUMENTATION:
  name: quorum_plan
  short_description: Decide how a cluster gets its quorum back
  version_added: 0.7.0
  author: swarm.cluster contributors (@swarm-cluster)
  description:
    - Chooses the surviving manager with the newest log, and finds the nodes that no host reaches.
    - It refuses while there is a leader, or a manager that may have a newer log.
  positional: _input, addresses, agreed
  options:
    _input:
      description: The C(report) of M(swarm.cluster.swarm_quorum) by host name, for the hosts that answer.
      type: dict
      required: true
    addresses:
      description: A list of addresses for each host of the inventory.
      type: dict
      required: true
    agreed:
      description: An earlier result. The new one is a refusal if it would lose more.
      type: dict

EXAMPLES: |
  plan: "{{ {'host1': quorum_seen.report} | swarm.cluster.quorum_plan({'host1': ['192.0.2.1'], 'host2': ['192.0.2.2']}) }}"

RETURN:
  _value:
    description:
      - C(action) is V(force), V(resume) for an unfinished recovery, V(forget) if only the inventory is out of date, or
        empty if there are C(refusals).
      - With a refusal, C(worker) may name a host whose report of a state backup would allow a plan. That plan has
        C(from_backup).
      - C(host) is the manager that acts. C(lost) has the ids of the lost nodes, and C(lost_hosts) their names in the
        inventory. C(volumes) has their volumes with the newest known backups. C(lines) is the plan as text.
      - C(kept) has the lost nodes that stay because no survivor can take their volumes, with advice for each, by id.
    type: dict

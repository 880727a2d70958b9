---
DOCUMENTATION:
  name: membership_plan
  short_description: Plan which hosts create or join the cluster
  version_added: 0.1.0
  author: swarm.cluster contributors (@swarm-cluster)
  description:
    - Decides which host creates the cluster or provides the tokens, and which hosts join.
    - Lists the hosts whose node must change, so that other hosts can skip that task.
    - Refuses to create a second cluster. It also refuses if unreachable managers might already have one.
  positional: managers, settings
  options:
    _input:
      description: Results of C(swarm_info) by host name.
      type: dict
      required: true
    managers:
      description: Names of the future managers; the first one creates the cluster.
      type: list
      elements: str
      required: true
    settings:
      description: Node settings of each host from the inventory, as returned by P(swarm.cluster.node_settings#filter).
      type: dict
      default: {}
      version_added: 0.5.0
EXAMPLES: |
  plan: "{{ infos | swarm.cluster.membership_plan(groups['managers']) }}"

RETURN:
  _value:
    description: The plan.
    type: dict

---
# Gives load balancers time to see that a router's health address has changed. notice_nodes: from swarm_node_info.
- name: Wait until load balancers have noticed
  ansible.builtin.wait_for:
    timeout: "{{ swarm_router_notice | int }}"
  when:
    - swarm_router_notice | int > 0
    - (notice_nodes[0].Spec.Labels | default({})).get('swarm.http.router') == 'true'

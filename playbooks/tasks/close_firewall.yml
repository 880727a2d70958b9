---
# Makes a host's firewall admit only the nodes at the addresses in `close_keep_only`. The play needs the role swarm.
# With `close_all`, the host is the one that has left, and loses the cluster's rules.
- name: Close the firewall to the removed host
  swarm.cluster.swarm_firewall:
    state: "{{ 'absent' if close_all | default(false) else 'present' }}"
    keep_only: "{{ close_keep_only }}"
  when: swarm_firewall | bool
  ignore_errors: true  # the node is gone, and the warning says what is left to do
  ignore_unreachable: true
  register: close_done

- name: Warn about firewalls that may still be open
  ansible.builtin.debug:
    msg: >-
      The firewall of {{ inventory_hostname }} may still admit the removed host. Run {{ 'install' | swarm.cluster.remedy }} when
      {{ inventory_hostname }} answers. {{ close_done.msg | default('') if close_done is not unreachable else '' }}
  when: close_done is failed or close_done is unreachable

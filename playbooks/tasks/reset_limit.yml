---
# Part of reset.yml. The hosts in `reset_left_out` keep their cluster, so it must not lose a live member.
- name: Read the membership of hosts outside of this run
  swarm.cluster.swarm_info:
  delegate_to: "{{ item }}"
  loop: "{{ reset_left_out }}"
  run_once: true
  check_mode: true
  ignore_errors: true
  ignore_unreachable: true
  register: reset_outside

# A worker whose agent was stopped counts as cut off. A manager may still have the only copy of the state.
- name: Note the membership
  ansible.builtin.set_fact:
    reset_member: "{{ reset_started if reset_started is not skipped and 'managers' in group_names else reset_state }}"

- name: Check that no host is a live member
  ansible.builtin.assert:
    that: reset_refusal == ''
    fail_msg: "{{ reset_refusal }}"
    quiet: true
  run_once: true
  any_errors_fatal: true
  vars:
    reset_refusal: >-
      {{ dict(ansible_play_hosts | zip(ansible_play_hosts | map('extract', hostvars, 'reset_member')))
         | swarm.cluster.reset_refusal(reset_outside.results, groups['managers']) }}

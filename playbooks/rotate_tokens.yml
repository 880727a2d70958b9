---
# Replaces join tokens. Nodes are not affected. With swarm_revoke, it acts only if that leaked token is still valid:
#   ansible-playbook playbooks/rotate_tokens.yml
#   ansible-playbook playbooks/rotate_tokens.yml -e swarm_rotate_role=worker
#   ansible-playbook playbooks/rotate_tokens.yml -e swarm_revoke=SWMTKN-1-…
- name: Find a manager
  ansible.builtin.import_playbook: find_manager.yml

- name: Replace join tokens
  hosts: swarm_answering[0]
  strategy: linear
  become: true
  become_method: "{{ lookup('swarm.cluster.become_method') }}"
  gather_facts: false
  roles:
    - role: swarm
  tasks:
    - name: Replace the tokens
      swarm.cluster.swarm_join_token:
        role: "{{ swarm_rotate_role }}"
        revoke: "{{ swarm_revoke | default(omit, true) }}"
      register: rotate_done

    - name: Show the replaced tokens
      ansible.builtin.debug:
        msg: "{{ rotate_done.actions or 'That token is not valid, so nothing changed.' }}"

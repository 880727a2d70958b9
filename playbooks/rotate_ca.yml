---
# Replaces the cluster's root certificate, and waits until every node has a certificate signed by the new root:
#   ansible-playbook playbooks/rotate_ca.yml
#   ansible-playbook playbooks/rotate_ca.yml -e swarm_rotate_cert=pki/root.pem -e swarm_rotate_key=pki/root.key
# Nothing changes if your own certificate is already the root. Otherwise join tokens change too.
- name: Find a manager
  ansible.builtin.import_playbook: find_manager.yml

- name: Rotate the root certificate
  hosts: swarm_answering[0]
  strategy: linear
  become: true
  become_method: "{{ lookup('swarm.cluster.become_method') }}"
  gather_facts: false
  roles:
    - role: swarm
  tasks:
    - name: Check that all nodes are ready
      swarm.cluster.swarm_ready:
        services: false
        wait_timeout: 30

    - name: Rotate the root certificate
      swarm.cluster.swarm_cluster:
        rotate_root: true
        signing_ca_cert: "{{ lookup('ansible.builtin.file', swarm_rotate_cert | swarm.cluster.local_path) if swarm_rotate_cert else omit }}"
        signing_ca_key: "{{ lookup('ansible.builtin.file', swarm_rotate_key | swarm.cluster.local_path) if swarm_rotate_key else omit }}"
        wait_timeout: "{{ swarm_rotate_timeout | int }}"

    - name: Check that the cluster is healthy
      swarm.cluster.swarm_ready:
      when: not ansible_check_mode

---
- name: Check that your own root certificate has its key
  ansible.builtin.assert:
    that:
      - (swarm_certificates_root_cert | length > 0) == (swarm_certificates_root_key | length > 0)
      - "'BEGIN CERTIFICATE' in lookup('ansible.builtin.file', swarm_certificates_root_cert | swarm.cluster.local_path)"
      - "'PRIVATE KEY' in lookup('ansible.builtin.file', swarm_certificates_root_key | swarm.cluster.local_path)"
    fail_msg: >-
      Set swarm_certificates_root_cert and swarm_certificates_root_key to two PEM files on the controller, the root
      certificate and its key, or leave both empty.
    quiet: true
  run_once: true
  when: swarm_certificates_root_cert ~ swarm_certificates_root_key != ''

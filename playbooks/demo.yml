---
# A demo for the lab: one service with three tasks, published on port 8080 of every host.
# Routers also serve it as https://demo.test/.
- name: Check the inventory
  ansible.builtin.import_playbook: check_inventory.yml
  vars:
    check_needs: managers

- name: Run a demo
  hosts: managers
  strategy: linear
  become: true
  become_method: "{{ lookup('swarm.cluster.become_method') }}"
  gather_facts: false
  vars:
    demo_routers: "{{ demo_cluster.nodes | selectattr('id', 'in', demo_cluster.routers | map(attribute='id') | list) | map(attribute='address') | list }}"
    demo_root_file: "{{ playbook_dir | dirname }}/.cache/demo-{{ demo_cluster.cluster_id[:8] }}.crt"
  tasks:
    - name: Find the routers
      swarm.cluster.swarm_info:
      run_once: true
      register: demo_cluster

    - name: Run the demo service
      swarm.cluster.swarm_service:
        name: demo
        image: whoami
        replicas: "{{ demo_replicas }}"
        labels: "{{ {'swarm.http.host': 'demo.test', 'swarm.http.port': '80'} if demo_routers else omit }}"
        publish:
          - published_port: 8080
            target_port: 80
        update_config:
          order: start-first
        restart_config:
          delay: 1s
      run_once: true
      vars:
        demo_replicas: 3

    - name: Send a request to port 8080 of every host
      ansible.builtin.uri:
        url: "http://{{ hostvars[item].ansible_host | default('127.0.0.1') }}:8080/"
        return_content: true
      delegate_to: localhost
      connection: local
      become: false
      run_once: true
      check_mode: false
      when: not ansible_check_mode
      loop: "{{ groups['managers'] + groups['workers'] }}"
      loop_control:
        label: "{{ item }}"
      vars:
        ansible_python_interpreter: "{{ ansible_playbook_python }}"
      register: demo_answers
      until: demo_answers.status == 200
      retries: 20
      delay: 1

    - name: Show which container answered on which host
      ansible.builtin.debug:
        msg: >-
          {{ dict(demo_answers.results | map(attribute='url')
             | zip(demo_answers.results | map(attribute='json.container') | map('truncate', 12, true, ''))) }}
      run_once: true
      when: not ansible_check_mode

    - name: Try HTTPS
      when: demo_routers | length > 0 and not ansible_check_mode
      run_once: true
      block:
        - name: Read the root certificate of the local CA
          ansible.builtin.command: swarmctl route ca
          changed_when: false
          register: demo_root

        # --resolve stands in for DNS.
        - name: Send a request to port 443 of every router
          ansible.builtin.command:  # noqa: command-instead-of-module
            cmd: curl --fail --silent --show-error --max-time 10 --cacert /dev/stdin --resolve demo.test:443:{{ item }} https://demo.test/
            stdin: "{{ demo_root.stdout }}"
          loop: "{{ demo_routers }}"
          changed_when: false
          register: demo_secure
          until: demo_secure.rc == 0
          retries: 30
          delay: 1

        - name: Save the root certificate on this machine
          ansible.builtin.copy:
            content: "{{ demo_root.stdout }}\n"
            dest: "{{ demo_root_file }}"
            mode: "0644"
          delegate_to: localhost
          connection: local
          become: false
          vars:
            ansible_python_interpreter: "{{ ansible_playbook_python }}"

        - name: Show how to reach the demo over HTTPS
          ansible.builtin.debug:
            msg: |-
              curl --cacert {{ demo_root_file | quote }} \
                --resolve demo.test:443:{{ demo_routers[0] }} https://demo.test/

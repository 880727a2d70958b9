---
# A demo for the lab: one service with three tasks, published on port 8080 of every host.
- name: Run a demo
  hosts: managers
  become: true
  gather_facts: false
  tasks:
    - name: Run the demo service
      swarm.cluster.swarm_service:
        name: demo
        image: whoami
        replicas: "{{ demo_replicas }}"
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

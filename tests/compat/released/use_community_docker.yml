# Runs the most common community.docker tasks against the engine at DOCKER_HOST.
- name: Use the engine and the cluster
  hosts: localhost
  connection: local
  gather_facts: false
  module_defaults:
    group/community.docker.docker:
      docker_host: "{{ lookup('env', 'DOCKER_HOST') }}"
  tasks:
    - name: Look at the host and its images
      community.docker.docker_host_info:
        images: true
      register: host

    - name: Check that it manages a cluster
      ansible.builtin.assert:
        that:
          - host.host_info.Swarm.ControlAvailable
          - host.images | length > 0

    - name: Make a network of the cluster
      community.docker.docker_network:
        name: ansible
        driver: overlay
        attachable: true

    - name: Make a volume
      community.docker.docker_volume:
        name: ansible

    - name: Run a container on them
      community.docker.docker_container:
        name: ansible
        image: alpine
        pull: never
        command: [sleep, "1000"]
        networks: [{name: ansible}]
        volumes: ["ansible:/data"]

    - name: Run it again, which changes nothing
      community.docker.docker_container:
        name: ansible
        image: alpine
        pull: never
        command: [sleep, "1000"]
        networks: [{name: ansible}]
        volumes: ["ansible:/data"]
      register: again
      failed_when: again is changed

    - name: Copy a file into the container
      community.docker.docker_container_copy_into:
        container: ansible
        path: "{{ playbook_dir }}/Dockerfile"
        container_path: /data/copied

    - name: Read it there
      community.docker.docker_container_exec:
        container: ansible
        command: head -n 1
        stdin: FROM stdin
      register: said
      failed_when: said.stdout != 'FROM stdin'

    - name: Make a secret
      community.docker.docker_secret:
        name: ansible
        data: hidden
      register: secret

    - name: Run a service with it
      community.docker.docker_swarm_service:
        name: ansible
        image: redis:3.0.6
        resolve_image: false
        replicas: 2
        secrets: [{secret_id: "{{ secret.secret_id }}", secret_name: ansible}]

    - name: Wait for its tasks
      community.docker.docker_swarm_info:
        tasks: true
        tasks_filters: {service: ansible, desired-state: running}
      register: info
      # The module fails while a task has no container yet.
      until: info.tasks | default([]) | selectattr('CurrentState', 'equalto', 'running') | length == 2
      retries: 100
      delay: 0.2

    - name: Remove the service
      community.docker.docker_swarm_service:
        name: ansible
        state: absent

    - name: Remove the secret
      community.docker.docker_secret:
        name: ansible
        state: absent

    - name: Remove the container
      community.docker.docker_container:
        name: ansible
        state: absent
        force_kill: true

    - name: Remove the network
      community.docker.docker_network:
        name: ansible
        state: absent

    - name: Remove the volume
      community.docker.docker_volume:
        name: ansible
        state: absent

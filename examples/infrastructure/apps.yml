---
- name: Declare what runs on the cluster
  hosts: managers[0]
  become: true
  become_method: "{{ lookup('swarm.cluster.become_method') }}"  # sudo, also where it is sudo-rs
  gather_facts: false
  tasks:
    - name: Read the nodes
      swarm.cluster.swarm_node_info:
      register: cluster

    - name: Label the workers for the staff's pages
      swarm.cluster.swarm_node:
        name: "{{ item }}"
        labels: {pages: staff}
      loop: "{{ cluster.nodes | selectattr('Spec.Role', '==', 'worker') | map(attribute='ID') }}"

    - name: Store the staff's login, as a line of httpd.conf
      swarm.cluster.swarm_secret:
        name: staff_login
        data: "/staff:staff:{{ vault_staff_password }}"
        versioned: true
        exact: true

    - name: Store the staff's page
      swarm.cluster.swarm_config:
        name: rota
        data: This week's rota
        versioned: true
        exact: true

    - name: Serve the staff's page
      swarm.cluster.swarm_service:
        name: rota
        exact: true
        image: "{{ shop_image }}"
        command: [httpd, -f, -h, /www, -c, /run/secrets/staff_login]
        secrets: [{name: staff_login}]
        configs: [{name: rota, target: /www/staff/index.html}]
        placement: {constraints: [node.labels.pages == staff]}
        labels: {swarm.http.host: "rota.{{ shop_host }}", swarm.http.port: "80"}
        publish: [{published_port: 8080, target_port: 80}]

    - name: Deploy the shop
      swarm.cluster.swarm_stack:
        name: shop
        mode: compose
        file: [shop/compose.yaml]
        env: {HOST: "{{ shop_host }}", IMAGE: "{{ shop_image }}"}
        prune: true

---
ansible_user: admin
ansible_become_password: "{{ vault_sudo_password }}"

swarm_exact: true  # deleting a line undoes it
swarm_router: true

shop_host: shop.test
shop_image: busybox:1.37

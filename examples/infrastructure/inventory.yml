---
managers:
  hosts:
    host1: {ansible_host: 192.0.2.11}
workers:
  hosts:
    host2: {ansible_host: 192.0.2.12}
    host3: {ansible_host: 192.0.2.13}

---
collections:
  - name: https://git.example.com/swarm.git  # the address of the repository that has this example
    type: git
    version: v0.10.0

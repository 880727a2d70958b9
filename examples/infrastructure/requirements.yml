---
collections:
  - name: https://git.example.com/swarm.git  # the address of the repository that has this example
    type: git
    version: main  # a tag or a commit keeps it from changing

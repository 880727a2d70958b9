---
namespace: swarm
name: lab
version: 0.1.0
readme: README.md
authors:
  - swarm.cluster contributors
description: Creates hosts for a test cluster on one machine, as containers or virtual machines
license:
  - GPL-3.0-or-later
tags: [docker, qemu, testing, infrastructure]
dependencies: {}
# Where the collection will be published. Nothing reads this value until then.
repository: https://example.com/swarm/lab

---
namespace: swarm
name: cluster
version: 0.9.0-dev0  # repeats agent/swarm_agent/__init__.py
readme: README.md
authors:
  - swarm.cluster contributors
description: Installs and manages a container cluster with Docker Swarm's API
license:
  - GPL-3.0-or-later
  - Apache-2.0
tags: [docker, swarm, cluster, containers, infrastructure]
dependencies: {}
# collections/package.py adds the links.
build_ignore:
  - tests/output

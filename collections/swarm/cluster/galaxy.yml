---
namespace: swarm
name: cluster
version: 0.11.0-dev0  # repeats agent/swarm_agent/__init__.py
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
# The repository's root links to this file, to meta and to plugins, so that its git URL installs the whole collection.
# These paths start there.
build_ignore:
  - .*
  - CONTRIBUTING.md
  - Makefile
  - ansible.cfg
  - backups
  - build
  - collections/ansible_collections
  - collections/mypy.ini
  - collections/package.py
  - collections/swarm/lab
  - dist
  - docs
  - examples
  - execution-environment.yml
  - hatch_build.py
  - inventories
  - mkdocs.yml
  - molecule
  - playbooks/demo.yml
  - playbooks/lab.yml
  - playbooks/roles
  - pyproject.toml
  - roles/lab
  - site.yml
  - tests
  - web

# Everything works from a clean clone with any Python 3, git, make and root.
# .venv has the Python of .python-version. To choose its interpreter, set PYTHON.
PYTHON ?= $$(.ci/find-python)
VENV   := .venv
BIN    := $(VENV)/bin
HOSTS  ?= 3
ENGINE ?= 28.5
ROUTER  = false
SEEDS  ?= 300
SWEEPS ?= 5
SEED   ?= 1
ROUNDS ?= 3
MINUTES ?= 30
CHURN_MINUTES ?= 60
BEFORE ?= HEAD~1
FUZZ_SECONDS ?= 120
INVENTORY = inventories/lab$(if $(LAB_NAME),-$(LAB_NAME)).yml
PYTEST := $(BIN)/pytest -q
# Each process that needs hosts makes a lab of its own, and takes whole files, because their tests share a cluster.
BY_FILE := --dist loadfile --no-loadscope-reorder
IN_LABS := $(PYTEST) -n $$(( $$(nproc) < 4 ? $$(nproc) + 1 : 5 )) --as-cores-allow $(BY_FILE)
# Overloaded hosts can lose requests, so the tests that count them under load run alone.
LOAD   := tests/lab/test_rolling_load.py
# Without root, a step that needs it is left out. The summary then lists the tests that were skipped.
AS_ROOT := $(if $(filter 0,$(shell id -u)),,@echo 'Left out, because it needs root:')

.PHONY: $(shell sed -n 's/^\([a-z][a-z -]*\):.*/\1/p' $(MAKEFILE_LIST))
.DEFAULT_GOAL := help

# The tests start thousands of Python processes. Without cached bytecode, each one compiles its sources again.
unexport PYTHONDONTWRITEBYTECODE
# Make exports the variables of its command line. In the tests, this one would override a Compose project's own variable.
unexport PART

help:
	@awk -F ':.*## ' '/^##@ / { print "\n" substr($$0, 5) } /^[a-z-]+:.*## / { printf "  %-20s %s\n", $$1, $$2 }' $(MAKEFILE_LIST)

$(VENV)/.made: .python-version pyproject.toml agent/pyproject.toml
	$(BIN)/python$$(cat .python-version) -c 'import pip' 2>/dev/null || { python=$(PYTHON) && "$$python" -m venv --clear $(VENV); }
	$(BIN)/python -m pip install --quiet --disable-pip-version-check --upgrade pip
	$(BIN)/python -m pip install --quiet --disable-pip-version-check --no-compile -e ./agent -e '.[test,lint,docs]'
	@touch $@

##@ A cluster on this machine

up: ROUTER = true
up: hosts ## three hosts on this machine, a cluster on them, a demo service on port 8080 and over HTTPS
	$(BIN)/ansible-playbook -i $(INVENTORY) site.yml
	tests/lab/lab images
	$(BIN)/ansible-playbook -i $(INVENTORY) playbooks/demo.yml

hosts: $(VENV)/.made ## only the bare hosts of `up`, and this machine's engine
	$(BIN)/ansible-playbook playbooks/lab.yml -e lab_hosts=$(HOSTS) -e lab_engine=$(ENGINE) -e lab_router=$(ROUTER)

down: ## remove the hosts and everything that `up` created
	tests/lab/lab down

status: ## show the lab's hosts
	tests/lab/lab status

clean: down ## like `down`, and also remove the tests' hosts, the caches and the environment
	LAB_NAME=test tests/lab/lab down
	rm -rf $(VENV) .cache .lab

##@ Tests, from quick to slow (tests/suites.py assigns each test to one)

# The tests use their own lab, so they do not affect the cluster of `make up`.
test test-share test-deep test-change: export LAB_NAME = test
# The tests start the docker CLI 8,000 times. This setting makes it collect garbage less often.
test test-share test-deep test-change: export GOGC = 400
check test test-share test-deep test-change: export PYTHONPATH = $(CURDIR)/tests/startup

check: $(VENV)/.made ## did I break the logic? Style, types, layers, and the unit tests that need no engine
	@$(BIN)/python -m tests.summary --suite check -- $(MAKE) lint-python lane-unit

test: $(VENV)/.made ## does the product work? `check`, the manual's site, the simulations, and the README's main path on real hosts
	@$(BIN)/python -m tests.summary --suite check --suite test -- $(MAKE) lane-journeys

test-change: $(VENV)/.made ## may this land? The other tests that cover the change (SINCE=COMMIT), the shortest first
	@$(BIN)/python -m tests.choice $(if $(SINCE),--since $(SINCE))

test-share: $(VENV)/.made ## one share of the other tests: SHARE=1 to 7, or the one that the commit chooses
	@$(BIN)/python -m tests.shares $(SHARE)

test-deep: $(VENV)/.made ## all of the other tests
	@$(BIN)/python -m tests.shares --all

test-release: $(VENV)/.made ## may this be released? All tests, more Pythons and VMs; resumes where it stopped (PART=NAME runs one part)
	@$(BIN)/python -m tests.release_parts $(if $(PART),--part $(PART))

release-status: $(VENV)/.made ## which parts of `test-release` have passed on these files
	@$(BIN)/python -m tests.release_parts --status

durations: $(VENV)/.made ## update tests/durations.json from the last runs of `test` and `test-deep`, and print the new shares
	$(BIN)/python -m tests.durations
	@$(BIN)/python -m tests.shares --list

# These tests wait now and then for the disk or a program, so they get one process more than the machine has cores.
lane-unit: $(VENV)/.made
	$(PYTEST) -n $$(($$(nproc) + 1)) --dist worksteal --suite check tests/unit

lane-hosts:
	$(AS_ROOT) $(MAKE) hosts

lane-story:
	$(PYTEST) -n 2 $(BY_FILE) --suite test tests/lab tests/compat

# These tests compute all the time, so they give way to the hosts of `lane-story`.
lane-logic:
	nice $(MAKE) lane-unit docs
	nice $(PYTEST) -n auto $(BY_FILE) --suite test tests/unit tests/sim

# `hosts` comes first, because it installs programs and starts this machine's engine.
lane-journeys:
	$(MAKE) -j2 lane-hosts lint-python
	$(MAKE) -j2 lane-story lane-logic
	$(AS_ROOT) tests/lab/lab down

##@ Parts of the tests

lint: lint-python lint-ansible ## style, types, layers, playbooks

lint-python: $(VENV)/.made
	$(BIN)/ruff check --quiet .
	$(BIN)/ruff format --quiet --check .
	$(BIN)/mypy
	$(BIN)/mypy --config-file collections/mypy.ini
	$(BIN)/lint-imports --no-logo

lint-ansible: $(VENV)/.made
	tests/ansible-lint
	cd collections/swarm/cluster && PATH=$(CURDIR)/$(BIN):$$PATH && antsibull-docs lint-collection-docs --plugin-docs .

test-unit: $(VENV)/.made ## unit tests and simulations
	$(PYTEST) -n auto --dist worksteal tests/unit tests/sim

test-pythons: $(VENV)/.made ## unit tests on the servers' oldest Python, playbooks on the oldest Ansible, and a site on the newest Python
	tests/pythons

test-lab: $(VENV)/.made ## all tests with real hosts and engines and the real docker CLI, in labs side by side
	$(IN_LABS) --ignore $(LOAD) tests/lab tests/compat
	$(PYTEST) $(LOAD)

test-operations: $(VENV)/.made ## playbooks for operators and all modules on three real hosts
	$(PYTEST) tests/operations

test-engine-upgrade: $(VENV)/.made
	$(PYTEST) tests/operations/test_engine_upgrade.py

test-oldest: export LAB_ENGINE = 20.10
test-oldest: $(VENV)/.made ## Debian 12 and its engine: main features, the router, comparison with its Swarm, upgrade to the newest
	$(IN_LABS) tests/beside tests/compat/test_other_clients.py tests/lab/test_router.py tests/lab/test_acme.py tests/engines

test-engine-folder: $(VENV)/.made ## `engines`, and the tests near the engine, with the engine and the CLI in LAB_ENGINE_FOLDER
	$(if $(LAB_ENGINE_FOLDER),,$(error Set LAB_ENGINE_FOLDER to the unpacked static archive of Docker))
	PATH=$(LAB_ENGINE_FOLDER):$$PATH $(MAKE) engines
	PATH=$(LAB_ENGINE_FOLDER):$$PATH $(IN_LABS) $$(grep -l PrivateEngine tests/lab/test_*.py) \
		$(addprefix tests/lab/test_,$(addsuffix .py,start images nftables store_switch engine_reload))

test-beside: $(VENV)/.made ## part of test-oldest: every command of the docker CLI, here and on a real Docker Swarm of the same hosts
	$(PYTEST) tests/beside

sanity: $(VENV)/.made ## ansible-test's sanity and unit tests of the collection
	tests/ansible-test sanity
	tests/ansible-test units

test-kernel: $(VENV)/.made ## the data plane and memory limits on Debian's kernel, with IPVS, WireGuard and cgroup v2, in one virtual machine
	$(BIN)/python -m tests.support.on_kernel $(KERNEL_TESTS)

test-first-site: $(VENV)/.made ## the manual's first page, a backup, a reboot and kills for memory, in one virtual machine with 1 GB
	$(PYTEST) tests/kernel/first_site.py

test-arm: export LAB_NAME = arm
test-arm: $(VENV)/.made ## an emulated arm64 host in a cluster with x86-64 hosts
	$(PYTEST) tests/arm/mixed_cluster.py; code=$$?; tests/lab/lab down; exit $$code

test-vm: $(VENV)/.made ## three managers on virtual machines, one of which loses its power
	PATH=$(CURDIR)/$(BIN):$$PATH $(BIN)/molecule test --scenario-name default

molecule: $(VENV)/.made ## all scenarios on virtual machines, one after the other
	PATH=$(CURDIR)/$(BIN):$$PATH $(BIN)/molecule test --all

sim: $(VENV)/.made ## a long sweep: make sim SEEDS=10000
	SEEDS=$(SEEDS) $(PYTEST) tests/sim

linearizability: $(VENV)/.made ## a long sweep of faults on three and five managers: make linearizability SWEEPS=10
	SWEEPS=$(SWEEPS) SEED=$(SEED) $(PYTEST) -s tests/lab/test_linearizability.py

fuzz: $(VENV)/.made ## coverage-guided fuzzing of the gossip's parsers (FUZZ_SECONDS=120)
	$(BIN)/uv venv --quiet --clear --no-project --python 3.14 .cache/atheris
	$(BIN)/uv pip install --quiet --python .cache/atheris --group fuzz --requirement agent/requirements.txt
	mkdir -p .cache/fuzz
	PYTHONPATH=client .cache/atheris/bin/python tests/fuzz/gossip_packets.py .cache/fuzz -max_total_time=$(FUZZ_SECONDS) -max_len=3000 -artifact_prefix=.cache/

##@ Generated files and packages

reference: $(VENV)/.made ## regenerate the client's types, and the references of commands, modules, variables, limits, findings, labels, compose keys, differences and supported versions
	$(BIN)/python docs/client_types.py
	$(BIN)/python docs/module_reference.py
	$(BIN)/python docs/supported_tables.py
	$(BIN)/python docs/variables.py
	$(BIN)/python docs/limits.py
	$(BIN)/python docs/findings.py
	$(BIN)/python docs/labels.py
	$(BIN)/python docs/compose_keys.py
	$(BIN)/python docs/compose_differences.py
	$(BIN)/python docs/commands.py

docs: $(VENV)/.made ## the manual as a site with search, in build/site; a broken link or anchor is an error
	$(BIN)/python docs/site_sources.py
	$(BIN)/zensical build --clean -f build/mkdocs.yml

recording: $(VENV)/.made ## follow the manual's first page on a lab host, and record an update in docs/images/deploy.svg
	LAB_NAME=recording $(PYTEST) tests/lab/test_start.py -k one_server; code=$$?; LAB_NAME=recording tests/lab/lab down; exit $$code
	cp tests/output/deploy.svg docs/images/

engines: $(VENV)/.made ## half an hour: test every engine and write docs/reference/compatibility.md
	$(BIN)/python -m tests.engines.matrix

lock: $(VENV)/.made ## regenerate agent/requirements.txt, the agent's packages and their hashes
	sed -i '2,$$d' agent/requirements.txt
	$(BIN)/uv pip compile --quiet --universal --generate-hashes --python-version 3.11 --no-header --no-annotate agent/pyproject.toml >> agent/requirements.txt

audit: $(VENV)/.made ## look up the agent's locked packages in PyPI's list of known vulnerabilities
	$(BIN)/python -m pip install --quiet --disable-pip-version-check -e '.[audit]'
	$(BIN)/pip-audit --strict --require-hashes --disable-pip --requirement agent/requirements.txt

release-files: $(VENV)/.made ## the wheel, the tarball, the bill of materials and their checksums, in dist/release (TAG=v0.10.0)
	$(BIN)/python collections/release_files.py '$(TAG)'

dist: $(VENV)/.made ## the collection with playbooks, roles and agents as one tarball, for hosts and controllers without an index
	$(BIN)/python collections/package.py

##@ Benchmarks

bench: $(VENV)/.made ## an hour: beside Docker Swarm, in turns on six hosts, into docs/benchmarks/docker-swarm.md (ROUNDS=3)
	$(BIN)/python -m tests.bench --rounds $(ROUNDS)

bench-quick: $(VENV)/.made ## ten minutes: this checkout beside an earlier commit, in turn on the same hosts (BEFORE=HEAD~1 ROUNDS=3)
	$(BIN)/python -m tests.bench.quick --before $(BEFORE) --rounds $(ROUNDS)

bench-vm: $(VENV)/.made ## an hour: web requests beside Docker Swarm, on virtual machines with IPVS and WireGuard (ROUNDS=3)
	$(BIN)/python -m tests.bench.on_vms --rounds $(ROUNDS)

bench-growth: $(VENV)/.made ## a quarter of an hour: how cost grows to 1,000 nodes and 30,000 tasks, into docs/benchmarks/growth.md
	$(BIN)/python -m tests.bench.growth --out docs/benchmarks/growth.md

bench-profile: $(VENV)/.made ## where the agent's processor time goes, into docs/benchmarks/profiles.md
	$(BIN)/python -m pip install --quiet --disable-pip-version-check -e '.[profile]'
	PATH=$(CURDIR)/$(BIN):$$PATH $(BIN)/python -m tests.bench.profiles

bench-playbooks: $(VENV)/.made ## how long site.yml, adding a host and an upgrade under load take, as in docs/benchmarks/components.md
	$(BIN)/python -m tests.bench.playbooks

bench-outage: export LAB_NAME = outage
bench-outage: hosts ## growth over 100 deployments, and the gap that each fault causes (ROUNDS=3; PART=deployments, tutorial or failover)
	$(if $(filter-out deployments,$(PART)),,$(BIN)/python -m tests.bench.deployments)
	$(if $(filter deployments,$(PART)),tests/lab/lab down,$(BIN)/python -m tests.bench.outage --rounds $(ROUNDS) $(if $(PART),--part $(PART)))

bench-deploy: $(VENV)/.made ## `swarm deploy` beside Compose and `docker stack deploy`, and the first `swarm init` (ROUNDS=3; PART=deploy, edit or init; EDITS="small large")
	$(if $(filter init,$(PART)),,$(BIN)/python -m tests.bench.deploy --rounds $(ROUNDS) $(if $(filter edit,$(PART)),--part edit) $(if $(EDITS),--cases $(EDITS)))
	$(if $(filter-out init,$(PART)),,$(BIN)/python -m tests.bench.first_init)

bench-remote: $(VENV)/.made ## `swarm ps` and `swarm deploy` beside the docker CLI over ssh, also on a slow link (ROUNDS=3)
	$(BIN)/python -m tests.bench.remote --rounds $(ROUNDS)

bench-router: $(VENV)/.made ## six minutes: the router beside Traefik, and the cost of compression (ROUNDS=3)
	$(BIN)/python -m tests.bench.router --rounds $(ROUNDS)
	$(BIN)/python -m tests.bench.compression

bench-images: $(VENV)/.made ## half an hour: a new image on 2, 5 and 10 hosts, beside a registry and a plain copy
	$(BIN)/python -m tests.bench.images

bench-volumes: $(VENV)/.made ## a quarter of an hour and 35 GB of disk: the stop in the move of a volume, beside a bare rsync
	$(BIN)/python -m tests.bench.volumes

bench-gossip: $(VENV)/.made ## the gossip on real sockets beside Debian's serf, the driver alone, the simulation by size
	command -v serf > /dev/null || { apt-get update -qq && apt-get install -y -qq serf; }
	$(BIN)/python -m tests.bench.gossip_real
	$(BIN)/python -m tests.bench.gossip_driver
	$(BIN)/python -m tests.bench.gossip_sizes

bench-checks: $(VENV)/.made ## 20 minutes: what the hosts' checks cost, and how soon they name a failure (PART=growth, idle or named)
	$(BIN)/python -m tests.bench.checks $(if $(PART),--part $(PART))

bench-soak: $(VENV)/.made ## services come and go (CHURN_MINUTES=60), then CPU hogs and deployments may raise no alarm (MINUTES=30)
	$(BIN)/python -m tests.bench.churn --minutes $(CHURN_MINUTES)
	$(BIN)/python -m tests.bench.gossip_soak --minutes $(MINUTES)

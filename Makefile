# Everything works from a clean clone with Python 3.11 or newer, git, make and root.
# The distribution's Python comes first if it is new enough. Self-built Pythons, such as pyenv's, usually lack
# profile-guided optimization, and Ansible needs about a fifth more processor time on them.
PYTHON ?= $(shell p=$$(command -pv python3) && $$p -c 'import ensurepip, sys; assert sys.version_info >= (3, 11)' 2>/dev/null && echo $$p || echo python3)
VENV   := .venv
BIN    := $(VENV)/bin
HOSTS  ?= 3
ENGINE ?= 28.5
SEEDS  ?= 300
SWEEPS ?= 5
SEED   ?= 1
ROUNDS ?= 3
MINUTES ?= 30
CHURN_MINUTES ?= 60
BEFORE ?= HEAD~1
FUZZ_SECONDS ?= 120
UV     := 0.13.15
FAST   := $(addprefix tests/unit/,cli control dns manager model network raft store worker) --ignore-glob='*_properties.py' --ignore-glob='*_random.py'

.PHONY: up hosts down status test check lint test-unit test-pythons test-lab test-beside test-oldest engines test-operations dist lock reference sim linearizability bench bench-vm bench-gossip bench-images bench-soak fuzz bench-quick bench-growth bench-profile clean help sanity test-vm test-kernel molecule bench-playbooks lane-lab lane-unit lane-oldest lane-static
.DEFAULT_GOAL := help

# The tests start thousands of Python processes. Without cached bytecode, each one compiles its sources again.
unexport PYTHONDONTWRITEBYTECODE

help: ## this list
	@grep -hE '^[a-z-]+:.*##' $(MAKEFILE_LIST) | sed 's/:.*##/\t/' | expand -t 12

$(VENV)/.made: pyproject.toml agent/pyproject.toml
	$(PYTHON) -c 'import sys; sys.exit(sys.version_info < (3, 11) and "Python 3.11 or newer is needed; set PYTHON=")'
	$(PYTHON) -m venv $(VENV) 2>/dev/null || { apt-get update -qq && apt-get install -y -qq python3-venv && $(PYTHON) -m venv $(VENV); }
	$(BIN)/python -m pip install --quiet --disable-pip-version-check --upgrade pip
	$(BIN)/python -m pip install --quiet --disable-pip-version-check --no-compile -e ./agent -e '.[test,lint]'
	@touch $@

up: hosts ## three hosts on this machine, a cluster on them, a demo service on every host's port 8080
	$(BIN)/ansible-playbook -i inventories/lab.yml site.yml
	tests/lab/lab images
	$(BIN)/ansible-playbook -i inventories/lab.yml playbooks/demo.yml

hosts: $(VENV)/.made ## only the bare hosts of `up`, and this machine's engine
	$(BIN)/ansible-playbook playbooks/lab.yml -e lab_hosts=$(HOSTS) -e lab_engine=$(ENGINE)

down: ## remove the hosts and everything that `up` created
	tests/lab/lab down

status: ## show the lab's hosts
	tests/lab/lab status

check: $(VENV)/.made ## a minute: style, types, layers and the fast tests
	$(BIN)/ruff check --quiet .
	$(BIN)/ruff format --quiet --check .
	$(BIN)/mypy
	$(BIN)/lint-imports
	$(BIN)/pytest -q -n auto --dist worksteal $(FAST)

lint: $(VENV)/.made ## style, types, layers, playbooks
	$(BIN)/ruff check .
	$(BIN)/ruff format --check .
	$(BIN)/mypy
	$(BIN)/lint-imports
	tests/ansible-lint
	cd collections/swarm/cluster && PATH=$(CURDIR)/$(BIN):$$PATH && antsibull-changelog lint && antsibull-docs lint-collection-docs --plugin-docs .

test-unit: $(VENV)/.made ## minutes: unit tests and simulations
	$(BIN)/pytest -q -n auto --dist worksteal tests/unit tests/sim

test-pythons: $(VENV)/.made ## minutes: unit tests on the oldest and the newest Python, from packages of Debian
	tests/pythons

# Overloaded hosts can lose requests, so the load test runs alone.
test-lab: $(VENV)/.made ## minutes: real hosts and engines, the real docker CLI, in four labs side by side
	$(BIN)/pytest -q -n 4 --dist loadfile --no-loadscope-reorder --ignore tests/lab/test_rolling_load.py tests/lab tests/compat
	$(BIN)/pytest -q tests/lab/test_rolling_load.py

test-oldest: export LAB_NAME = oldest
test-oldest: $(VENV)/.made ## minutes: the oldest engine: main features, comparison with its Swarm, upgrade to the newest
	tests/lab/lab up --engine 20.10
	$(BIN)/pytest -q tests/beside tests/compat/test_other_clients.py tests/engines
	tests/lab/lab down

engines: $(VENV)/.made ## half an hour: test every engine and write docs/guide/compatibility.md
	$(BIN)/python -m tests.engines.matrix

dist: $(VENV)/.made ## the collection with playbooks, roles and agents as one tarball, for hosts and controllers without an index
	$(BIN)/python collections/package.py

lock: $(VENV)/.made ## regenerate agent/requirements.txt, the agent's packages and their hashes
	$(BIN)/python -m pip install --quiet --disable-pip-version-check uv==$(UV)
	sed -i '2,$$d' agent/requirements.txt
	$(BIN)/uv pip compile --quiet --universal --generate-hashes --python-version 3.11 --no-header --no-annotate agent/pyproject.toml >> agent/requirements.txt

reference: $(VENV)/.made ## regenerate the references of modules, variables and supported versions
	$(BIN)/python docs/module_reference.py
	$(BIN)/python docs/supported_tables.py
	$(BIN)/python docs/variables.py

test-operations: $(VENV)/.made ## minutes: playbooks for operators and all modules on three real hosts
	$(BIN)/pytest -q tests/operations
	LAB_NAME=oldest tests/lab/lab up --engine 20.10
	LAB_NAME=oldest $(BIN)/pytest -q tests/operations/test_engine_upgrade.py
	LAB_NAME=oldest tests/lab/lab down

test-beside: export LAB_NAME = oldest
test-beside: $(VENV)/.made ## minutes, and part of test-oldest: every command of the docker CLI, here and on a real Docker Swarm of the same hosts
	tests/lab/lab up --engine 20.10
	$(BIN)/pytest -q tests/beside

sanity: $(VENV)/.made ## minutes: ansible-test's sanity and unit tests of the collection
	tests/ansible-test sanity
	tests/ansible-test units

test-vm: $(VENV)/.made ## a quarter of an hour: three managers on virtual machines, one of which loses its power
	PATH=$(CURDIR)/$(BIN):$$PATH $(BIN)/molecule test --scenario-name default

test-kernel: $(VENV)/.made ## minutes: the data plane on Debian's kernel, with IPVS and WireGuard, in one virtual machine
	$(BIN)/python -m tests.support.on_kernel $(KERNEL_TESTS)

molecule: $(VENV)/.made ## half an hour: all scenarios on virtual machines, one after the other
	PATH=$(CURDIR)/$(BIN):$$PATH $(BIN)/molecule test --all

sim: $(VENV)/.made ## a long sweep: make sim SEEDS=10000
	SEEDS=$(SEEDS) $(BIN)/pytest -q tests/sim

linearizability: $(VENV)/.made ## a long sweep of faults on three and five managers: make linearizability SWEEPS=10
	SWEEPS=$(SWEEPS) SEED=$(SEED) $(BIN)/pytest -q -s tests/lab/test_linearizability.py

# The tests use their own lab, so they do not affect the cluster of `make up`.
test: export LAB_NAME = test
# The tests start the docker CLI 8,000 times. This setting makes it collect garbage less often.
test: export GOGC = 400
test: export PYTHONPATH = $(CURDIR)/tests/startup
test: $(VENV)/.made ## 30 to 40 minutes on 2 cores: all tests that need no virtual machine
	$(MAKE) -j3 lane-lab lane-static
	tests/lab/lab down

# The lanes of `test` run at the same time, except that the four labs wait for the unit tests and the oldest engine.
lane-lab: lane-unit lane-oldest
	$(MAKE) test-lab

# `hosts` also starts this machine's engine. Many unit tests need that engine and are skipped without it.
# `test-pythons` comes first because it has steps that use only one core. The other lanes still run then.
lane-unit: hosts
	$(MAKE) test-pythons
	$(MAKE) test-unit

# This lane mostly waits.
lane-oldest: hosts
	$(MAKE) test-oldest

# Nothing in this lane depends on timing, so it takes the processor time that the other lanes leave.
lane-static:
	nice -n 19 $(MAKE) lint
	nice -n 19 $(MAKE) sanity

bench: $(VENV)/.made ## an hour: beside Docker Swarm on the same hosts, into docs/benchmarks/docker-swarm.md (ROUNDS=3)
	$(BIN)/python -m tests.bench --rounds $(ROUNDS)

bench-vm: $(VENV)/.made ## an hour: web requests beside Docker Swarm, on virtual machines with IPVS (ROUNDS=3)
	$(BIN)/python -m tests.bench.on_vms --rounds $(ROUNDS)

bench-quick: $(VENV)/.made ## ten minutes: this checkout beside an earlier commit, in turn on the same hosts (BEFORE=HEAD~1 ROUNDS=3)
	$(BIN)/python -m tests.bench.quick --before $(BEFORE) --rounds $(ROUNDS)

bench-growth: $(VENV)/.made ## a quarter of an hour: how cost grows to 1,000 nodes and 30,000 tasks, into docs/benchmarks/growth.md
	$(BIN)/python -m tests.bench.growth --out docs/benchmarks/growth.md

bench-profile: $(VENV)/.made ## minutes: where the agent's processor time goes, into docs/benchmarks/profiles.md
	$(BIN)/python -m pip install --quiet --disable-pip-version-check -e '.[profile]'
	PATH=$(CURDIR)/$(BIN):$$PATH $(BIN)/python -m tests.bench.profiles

bench-playbooks: $(VENV)/.made ## minutes: how long site.yml, adding a host and an upgrade under load take, as in docs/benchmarks/components.md
	$(BIN)/python -m tests.bench.playbooks

bench-images: $(VENV)/.made ## half an hour: a new image on 2, 5 and 10 hosts, beside a registry and a plain copy
	$(BIN)/python -m tests.bench.images

bench-gossip: $(VENV)/.made ## minutes: the gossip on real sockets beside Debian's serf, the driver alone, the simulation by size
	command -v serf > /dev/null || { apt-get update -qq && apt-get install -y -qq serf; }
	$(BIN)/python -m tests.bench.gossip_real
	$(BIN)/python -m tests.bench.gossip_driver
	$(BIN)/python -m tests.bench.gossip_sizes

bench-soak: $(VENV)/.made ## services come and go (CHURN_MINUTES=60), then CPU hogs run and no host may be declared down (MINUTES=30)
	$(BIN)/python -m tests.bench.churn --minutes $(CHURN_MINUTES)
	$(BIN)/python -m tests.bench.gossip_soak --minutes $(MINUTES)

fuzz: $(VENV)/.made ## coverage-guided fuzzing of the gossip's parsers (FUZZ_SECONDS=120)
	$(BIN)/python -m pip install --quiet --disable-pip-version-check -e '.[fuzz]'
	mkdir -p .cache/fuzz
	$(BIN)/python tests/fuzz/gossip_packets.py .cache/fuzz -max_total_time=$(FUZZ_SECONDS) -max_len=3000 -artifact_prefix=.cache/

clean: down ## like `down`, and also remove the tests' hosts, the caches and the environment
	LAB_NAME=test tests/lab/lab down
	rm -rf $(VENV) .cache .lab

# Everything works from a clean clone with any Python 3, git, make and root.
# .venv has the Python of .python-version. To choose its interpreter, set PYTHON.
PYTHON ?= $$(.ci/find-python)
VENV   := .venv
BIN    := $(VENV)/bin
HOSTS  ?= 3
ENGINE ?= 28.5
ROUTER  = false
BACKUPS = false
# The command line sets these; the environment does not.
SHARE =
NAME  =
ARGS  =
FUZZ_SECONDS ?= 120
INVENTORY = inventories/lab$(if $(LAB_NAME),-$(LAB_NAME)).yml
PYTEST := $(BIN)/pytest -q
# Each process that needs hosts makes a lab of its own, and takes whole files, because their tests share a cluster.
BY_FILE := --dist loadfile --no-loadscope-reorder
IN_LABS := $(PYTEST) -n $$(( $$(nproc) < 4 ? $$(nproc) + 1 : 5 )) --as-cores-allow $(BY_FILE)
# Without root, a step that needs it is left out. The summary then lists the tests that were skipped.
IS_ROOT := $(filter 0,$(shell id -u))

.PHONY: $(shell sed -n 's/^\([a-z][a-z -]*\):.*/\1/p' $(MAKEFILE_LIST))
.DEFAULT_GOAL := help

# The tests start thousands of Python processes. Without cached bytecode, each one compiles its sources again.
unexport PYTHONDONTWRITEBYTECODE
# Make exports the variables of its command line. In the tests, these would override a Compose project's own variables.
unexport PART SHARE NAME ARGS

help:
	@awk -F ':.*## ' '/^##@ / { print "\n" substr($$0, 5) } /^[a-z-]+:.*## / { printf "  %-20s %s\n", $$1, $$2 }' $(MAKEFILE_LIST)

$(VENV)/.made: .python-version pyproject.toml agent/pyproject.toml
	$(BIN)/python$$(cat .python-version) -c 'import pip' 2>/dev/null || { python=$(PYTHON) && "$$python" -m venv --clear $(VENV); }
	$(BIN)/python -m pip install --quiet --disable-pip-version-check --upgrade pip
	$(BIN)/python -m pip install --quiet --disable-pip-version-check --no-compile -e ./agent -e '.[test,lint,docs]'
	@touch $@

##@ A cluster on this machine

up: ROUTER = true
up: BACKUPS = true
up: hosts ## three hosts on this machine, a cluster on them, a demo service on port 8080 and over HTTPS
	$(BIN)/ansible-playbook -i $(INVENTORY) site.yml
	tests/lab/lab images
	$(BIN)/ansible-playbook -i $(INVENTORY) playbooks/demo.yml

hosts: $(VENV)/.made ## only the bare hosts of `up`, and this machine's engine
	$(BIN)/ansible-playbook playbooks/lab.yml -e lab_hosts=$(HOSTS) -e lab_engine=$(ENGINE) -e lab_router=$(ROUTER) -e lab_backups=$(BACKUPS)

down: ## remove the hosts and everything that `up` created
	tests/lab/lab down

clean: down ## like `down`, and also remove the tests' hosts, the caches and the environment
	LAB_NAME=test tests/lab/lab down
	rm -rf $(VENV) .cache .lab

##@ Tests, from quick to slow (tests/suites.py assigns each test to one)

# The tests use their own lab, so they do not affect the cluster of `make up`.
test test-deep test-change: export LAB_NAME = test
# The tests start the docker CLI 8,000 times. This setting makes it collect garbage less often.
test test-deep test-change: export GOGC = 400
check test test-deep test-change: export PYTHONPATH = $(CURDIR)/tests/startup

check: $(VENV)/.made ## did I break the logic? Style, types, layers, and the unit tests that need no engine
	@$(BIN)/python -m tests.summary --suite check -- $(MAKE) lint-python lane-unit

test: $(VENV)/.made ## does the product work? `check`, the manual's site, the simulations, and the README's main path on real hosts
	@$(BIN)/python -m tests.summary --suite check --suite test -- $(MAKE) lane-journeys

test-change: $(VENV)/.made ## may this land? The other tests that cover the change (SINCE=COMMIT), the shortest first
	@$(BIN)/python -m tests.choice $(if $(SINCE),--since $(SINCE))

test-deep: $(VENV)/.made ## does all the rest work? All of the other tests, or one share of them (SHARE=1 to 7)
	@$(BIN)/python -m tests.shares $(or $(SHARE),--all)

test-release: $(VENV)/.made ## may this be released? All tests, more Pythons and VMs; resumes where it stopped (PART=NAME runs one part)
	@$(BIN)/python -m tests.release_parts $(if $(PART),--part $(PART))

# These tests wait now and then for the disk or a program, so they get one process more than the machine has cores.
lane-unit: $(VENV)/.made
	$(PYTEST) -n $$(($$(nproc) + 1)) --dist worksteal --suite check tests/unit

lane-story:
	$(PYTEST) -n 2 $(BY_FILE) --suite test tests/lab tests/compat

# These tests compute all the time, so they give way to the hosts of `lane-story`.
lane-logic:
	nice $(MAKE) lane-unit docs
	nice $(PYTEST) -n auto $(BY_FILE) --suite test tests/unit tests/sim

# `hosts` comes first, because it installs programs and starts this machine's engine.
lane-journeys:
	$(MAKE) -j2 $(if $(IS_ROOT),hosts) lint-python
	$(MAKE) -j2 lane-story lane-logic
	$(if $(IS_ROOT),tests/lab/lab down,@echo 'The hosts were left out, because they need root.')

##@ Parts of the tests

lint-python: $(VENV)/.made ## style, types and layers
	$(BIN)/ruff check --quiet .
	$(BIN)/ruff format --quiet --check .
	$(BIN)/mypy
	$(BIN)/mypy --config-file collections/mypy.ini
	$(BIN)/lint-imports --no-logo

test-kernel: $(VENV)/.made ## the data plane and memory limits on Debian's kernel, with IPVS, WireGuard and cgroup v2, in one virtual machine
	$(BIN)/python -m tests.support.on_kernel $(KERNEL_TESTS)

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

engines: export PATH := $(if $(LAB_ENGINE_FOLDER),$(LAB_ENGINE_FOLDER):)$(PATH)
engines: $(VENV)/.made ## half an hour: test every engine, or that in LAB_ENGINE_FOLDER, and write docs/reference/compatibility.md
	$(BIN)/python -m tests.engines.matrix
ifdef LAB_ENGINE_FOLDER
	$(IN_LABS) $$(grep -l PrivateEngine tests/lab/test_*.py) \
		$(addprefix tests/lab/test_,$(addsuffix .py,start images nftables store_switch engine_reload))
endif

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

bench: $(VENV)/.made ## an hour beside Docker Swarm, into docs/benchmarks; or another script of tests/bench (NAME=quick ARGS=--help)
	$(if $(filter profiles growth,$(NAME)),$(BIN)/python -m pip install --quiet --disable-pip-version-check -e '.[profile]')
	PATH=$(CURDIR)/$(BIN):$$PATH $(BIN)/python -m tests.bench$(if $(NAME),.$(NAME)) $(ARGS)

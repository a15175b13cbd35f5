# The front door. `make` alone lists what there is.
SHELL := /bin/bash
.SHELLFLAGS := -euo pipefail -c
.DEFAULT_GOAL := help
MAKEFLAGS += --no-print-directory

CARGO ?= cargo
SWARM := target/release/swarm
DEMO_SWARM := target/demo/swarm
NAME ?= demo
NODES ?= 3
# Where `make install` puts the program.
PREFIX ?= /usr/local
# The architecture of `make dist`.
ARCH := $(shell uname -m)
# A prebuilt binary for `install`, `dist`, `test-docker`, `bench`, `bench-proxy`, `bench-metrics`, `bench-scale`, `test-vm-systemd` and `test-vm-arm64` to use instead of building one.
BINARY :=
# $(call with_binary,ARCH,PROFILE): sets the shell variable `binary`.
with_binary = binary=$(or $(BINARY),$$(scripts/cross-build.sh $(1) $(2)));
# $(call cross,ARCH): the part of scripts/setup.sh that a build for ARCH needs.
cross = $(if $(filter $(1),$(shell uname -m)),build,cross)
# Containers and namespaces need root. A user's build stays the user's: only what runs is given root.
AS_ROOT := $(shell [ "$$(id -u)" = 0 ] || echo sudo)
ifneq ($(AS_ROOT),)
export CARGO_TARGET_X86_64_UNKNOWN_LINUX_GNU_RUNNER := sudo -E
export CARGO_TARGET_AARCH64_UNKNOWN_LINUX_GNU_RUNNER := sudo -E
endif

# Virtual clusters run by `make soak`: without end unless a number is given.
SEEDS ?=
# Parts of what `make bench` measures beside Docker Swarm; all when none is given.
ONLY ?=
# The one system that `make bench` measures (swarm or docker), and its number of rounds.
SIDE :=
ROUNDS :=
# The numbers of nodes in `make bench-scale`.
SIZES :=
# What reads text from outside, each with a fuzz target; and the seconds that each of them gets.
FUZZ_TARGETS ?= compose template filters bodies volume backup
FUZZ_SECONDS ?= 60

# The seed of `make chaos` (a random one unless given), and for how many seconds it injects faults.
SEED ?= $$RANDOM$$RANDOM
DURATION ?= 600

# Tests append to a file here when they skip themselves (tests/prereq).
SKIPS := $(CURDIR)/target/skipped
# $(call nextest,NAME,ARGS): runs tests, recording the skipped ones in $(SKIPS)/NAME.
nextest = mkdir -p $(SKIPS); : > $(SKIPS)/$(1); SWARM_SKIP_LOG=$(SKIPS)/$(1) $(CARGO) nextest run --locked --workspace $(2)
# $(call skipped,NAME...): lists the tests that those runs skipped. A nested make leaves that to its caller.
skipped = $(if $(filter 0,$(MAKELEVEL)),@sort -u $(1:%=$(SKIPS)/%) | awk '{ print } END { print NR " skipped for a missing prerequisite" }')

.PHONY: install uninstall dist check-dist publish lint-scripts test-vm-kernel test-vm-systemd test-vm-arm64
.PHONY: help demo demo-down test test-unit test-sim test-cluster test-upgrade release-fixture chaos test-vm soak fuzz check tidy deny bench bench-network build clean

help: ## list the targets
	@awk -F ':.*## ' '/^[a-z0-9-]+:.*## / { printf "  make %-16s %s\n", $$1, $$2 }' $(MAKEFILE_LIST)

.PHONY: ui lint-ui
ui: ## build the dashboard into src/ui/dist; the next cargo build embeds it
	scripts/setup.sh ui
	npm --prefix src/ui run --silent build >&2

build: ui ## build the release binary, target/release/swarm
	scripts/setup.sh build
	$(CARGO) build --release --locked -p swarm

install: $(if $(BINARY),,build) ## install the binary, systemd units, man pages and completions under PREFIX (/usr/local)
	scripts/dist.sh tree $(or $(BINARY),$(SWARM)) target/install
	$(AS_ROOT) env DESTDIR=$(DESTDIR) scripts/install.sh --prefix $(PREFIX) target/install/tree

uninstall: ## stop all containers and undo `make install`; keeps /var/lib/swarm
	$(AS_ROOT) env DESTDIR=$(DESTDIR) scripts/install.sh --prefix $(PREFIX) --uninstall

dist: ## build a .deb, an .rpm and a tarball in target/dist; ARCH=x86_64|aarch64
	scripts/setup.sh dist $(call cross,$(ARCH))
	$(call with_binary,$(ARCH),release) scripts/dist.sh packages "$$binary" target/dist

check-dist: ## check target/dist with lintian and systemd-analyze, and test install.sh
	scripts/setup.sh check-dist
	scripts/check-dist.sh target/dist

publish: ## upload target/dist as a draft GitHub release; TAG=vVERSION
	@[ -f target/dist/swarm-$(TAG:v%=%)-linux-$(ARCH).tar.gz ] || \
	  { echo "publish: target/dist has no packages for TAG='$(TAG)'; check the version in Cargo.toml and run: make dist" >&2; exit 1; }
	scripts/setup.sh publish
	gh release create $(TAG) --draft --title $(TAG) --notes "See CHANGELOG.md." target/dist/*

demo: ## start a three-host cluster on this machine and deploy a demo stack
	scripts/setup.sh demo
	@if command -v npm >/dev/null; then $(MAKE) ui; else echo "demo: npm not found, so the dashboard is left out" >&2; fi
	$(CARGO) build --profile demo --locked -p swarm
	$(AS_ROOT) scripts/demo.sh up $(DEMO_SWARM) $(NAME) $(NODES)

demo-down: ## remove the demo cluster
	$(AS_ROOT) scripts/demo.sh down $(DEMO_SWARM) $(NAME)

test: ## install prerequisites, build and run all tests (as root)
	scripts/setup.sh test
	$(MAKE) test-unit
	$(MAKE) test-sim
	$(MAKE) test-cluster
	$(call skipped,unit cluster)

test-unit: ui ## run each crate's and the dashboard's tests, without the cluster tests
	npm --prefix src/ui run --silent test
	$(CARGO) build --locked --workspace --bins --tests
	$(call nextest,unit)
	$(CARGO) test --locked --workspace --doc --quiet
	$(call skipped,unit)

test-sim: ## run 500 simulated clusters with faults, and the mutation checks
	$(CARGO) run --locked --quiet -p sim --profile sim -- --seeds 0..500
	$(CARGO) run --locked --quiet -p sim --profile sim -- --mutations

soak: ## fuzz, test the overlay's timers, then simulate until stopped or a failure; SEEDS=n limits the runs
	@if scripts/setup.sh fuzz; then $(MAKE) fuzz; \
	else echo "soak: NOTHING WAS FUZZED: cargo-fuzz cannot be had here, see above" >&2; fi
	scripts/setup.sh test
	$(CARGO) nextest run --locked --workspace --profile soak --run-ignored only
	$(CARGO) run --locked --quiet -p sim --profile sim -- $(if $(SEEDS),--seeds 1000..$$((1000 + $(SEEDS))),--soak 1000)

# cargo-fuzz asks for a nightly compiler; the pinned one does it when it is told so. What is found is kept in
# target/fuzz/found, and what leads to new places in target/fuzz/corpus. No sanitizer: the crates that are fuzzed
# forbid unsafe code.
fuzz: ## the fuzz targets, a minute each; FUZZ_SECONDS=n, FUZZ_TARGETS="compose bodies"
	scripts/setup.sh fuzz
	@for target in $(FUZZ_TARGETS); do \
	  mkdir -p target/fuzz/corpus/$$target target/fuzz/found; \
	  RUSTC_BOOTSTRAP=1 $(CARGO) fuzz run --sanitizer none --fuzz-dir fuzz --target-dir target/fuzz $$target target/fuzz/corpus/$$target fuzz/seeds/$$target \
	    -- -max_total_time=$(FUZZ_SECONDS) -artifact_prefix=target/fuzz/found/$$target- -print_final_stats=1 -verbosity=0; \
	done

test-cluster: ui ## test the real binary on three hosts in network namespaces
	$(call nextest,cluster,--profile cluster)
	$(call skipped,cluster)

# $(call with_release,TEST): runs an ignored cluster test that needs the binary of the last release.
with_release = release=$${SWARM_RELEASE_BINARY:-$$(scripts/build-release.sh)}; SWARM_RELEASE_BINARY=$$(realpath "$$release") \
  $(CARGO) nextest run --locked --workspace --profile cluster --run-ignored only --no-capture $(1)

.PHONY: test-docker lint-python
test-docker: ## compare with Docker 28 what containers see and the API returns; ONLY="dns. run.hosts" selects probes (not in `make test`)
	scripts/setup.sh test-docker
	$(if $(BINARY),,$(CARGO) build --locked --workspace --bin swarm)
	$(AS_ROOT) python3 -B tests/docker/run.py $(or $(BINARY),target/debug/swarm) $(ONLY)

.PHONY: test-long
test-long: ## the long cluster tests: maintenance and upgrades under load, machines, outages (not in `make test`)
	scripts/setup.sh test
	CI=true $(CARGO) nextest run --locked --workspace --profile cluster --run-ignored only ::long::

.PHONY: test-log-drivers
test-log-drivers: ## ship 100,000 lines to rsyslog and journald, which are stopped for 30 s in between (not in `make test`)
	scripts/setup.sh test
	CI=true $(CARGO) nextest run --locked --workspace --profile cluster --run-ignored only --no-capture log_drivers::

.PHONY: test-buildx
test-buildx: ## build stacks with buildx on Docker 28; with SWARM_BUILDKIT_ARCHIVE, also in a container on our daemon (not in `make test`)
	scripts/setup.sh test test-docker
	$(CARGO) nextest run --locked --workspace --profile cluster --run-ignored only --no-capture build::buildx

test-upgrade: ## upgrade three hosts from the last release, one at a time and under load (not in `make test`)
	scripts/setup.sh test
	$(call with_release,release::upgrade::)

release-fixture: ## rewrite the data directory of the last release that `make test` opens
	scripts/setup.sh test
	$(call with_release,release::fixture::write_the_fixture)

# CI=true: without PostgreSQL this fails instead of being skipped.
chaos: ## PostgreSQL on five hosts under random faults; SEED=n, DURATION=seconds
	scripts/setup.sh test
	CI=true SWARM_CHAOS_SEED=$(SEED) SWARM_CHAOS_SECONDS=$(DURATION) \
	  $(CARGO) nextest run --locked --workspace --profile chaos --no-capture

test-vm: test-vm-kernel test-vm-systemd ## run the next two targets (not in `make test`)

test-vm-kernel: ## run the runtime, overlay and single-node tests in a cgroup v2 VM
	scripts/setup.sh vm
	scripts/vm-test.sh

test-vm-systemd: ## install, upgrade, reboot and purge the .deb in a Debian VM; ONLY="package release" selects parts
	scripts/setup.sh vm-systemd dist
	mkdir -p target/vm
	$(call with_binary,x86_64,demo) scripts/dist.sh packages "$$binary" target/vm-dist
	release=$${SWARM_RELEASE_BINARY:-$$(scripts/build-release.sh)}; \
	  $(AS_ROOT) env VM_ACCEL=$(VM_ACCEL) scripts/vm-debian.sh systemd target/vm-dist "$$release" $(ONLY)

test-vm-arm64: ## cross-build for arm64 and run a node in an emulated VM (not in `make test`)
	scripts/setup.sh vm-arm64 $(call cross,aarch64)
	mkdir -p target/vm
	$(call with_binary,aarch64,demo) $(AS_ROOT) scripts/vm-debian.sh arm64 "$$binary"

check: ## formatting, lints, fuzz target build, licences, advisories, docs, tidy and 50 simulated clusters
	scripts/setup.sh check
	$(CARGO) fmt --all --check
	$(MAKE) lint-scripts lint-python lint-ui
	$(CARGO) clippy --locked --workspace --all-targets --quiet -- -D warnings
	$(CARGO) check --locked --quiet --manifest-path fuzz/Cargo.toml --target-dir target
	$(MAKE) deny
	RUSTDOCFLAGS="-D warnings" $(CARGO) doc --locked --workspace --no-deps --quiet
# `make check test` leaves these to `test`, which includes both.
ifeq ($(filter test,$(MAKECMDGOALS)),)
	$(MAKE) tidy
	$(CARGO) run --locked --quiet -p sim --profile sim -- --seeds 0..50
endif

lint-ui: ui ## run tsc, eslint and prettier on the dashboard and its browser test
	npm --prefix src/ui run --silent check

lint-scripts: ## run shellcheck on the packaging scripts and actionlint on the workflow
	scripts/setup.sh lint-scripts
	shellcheck -x src/cli/commands/machine/host.sh tests/cluster/harness/bare-host.sh vagrant/scenario.sh packaging/hook.sh packaging/deb/{postinst,prerm,postrm} scripts/{install,dist,check-dist,cross-build,vm-debian}.sh scripts/vm/debian/*.sh
	@if [ -x target/tools/actionlint ]; then target/tools/actionlint .github/workflows/*.yml; \
	else echo "lint-scripts: workflow NOT checked: install actionlint or micromamba" >&2; fi

lint-python: export PYTHONPATH := $(CURDIR)/target/tools/python-lint
lint-python: ## run ruff, mypy and the unit tests of tests/docker
	scripts/setup.sh lint-python
	$$PYTHONPATH/bin/ruff format --no-cache --quiet --diff --config tests/docker/pyproject.toml tests/docker tests/bench
	$$PYTHONPATH/bin/ruff check --no-cache --quiet --config tests/docker/pyproject.toml --config 'src=["tests/docker"]' tests/docker tests/bench
	cd tests/docker && python3 -m mypy --cache-dir $(CURDIR)/target/mypy --no-error-summary . ../bench/*.py
	cd tests/docker && python3 -B -m unittest --quiet test_compare
	$$PYTHONPATH/bin/ruff format --no-cache --quiet --diff --config tests/docker/pyproject.toml compose/shop
	$$PYTHONPATH/bin/ruff check --no-cache --quiet --config tests/docker/pyproject.toml compose/shop
	python3 -m mypy --strict --cache-dir target/mypy --no-error-summary compose/shop/web/app.py

tidy: ## check source tree rules: imports, file sizes, unsafe, terminology
	$(CARGO) test --locked --quiet -p tidy

# The advisory database comes from a git host, not from a package registry: where it cannot be had,
# that is said, and the other checks count.
deny: export PATH := $(CURDIR)/target/tools:$(PATH)
deny:
	$(CARGO) deny --log-level error check bans licenses sources
	@if timeout 60 $(CARGO) deny --log-level error fetch db >/dev/null 2>&1; then \
	  $(CARGO) deny --log-level error check advisories; \
	else echo "deny: advisories NOT checked: the advisory database cannot be fetched from here" >&2; fi

bench: $(if $(BINARY),,build) ## compare with Docker Swarm 28; WRITE=1 updates docs/benchmarks.md, ONLY="pull logs" selects phases, SIDE=swarm skips Docker
	scripts/setup.sh bench
	$(CARGO) run --locked --release -p bench -- $(or $(BINARY),$(SWARM)) $(ONLY:%=--only %) $(SIDE:%=--side %) $(ROUNDS:%=--rounds %) $(if $(WRITE),--write docs/benchmarks.md)

.PHONY: test-wan
test-wan: ## four hosts for ten minutes at 250 ms round trip with 2% loss: no node may be declared down (not in `make test`)
	scripts/setup.sh wan
	$(CARGO) build --locked --workspace --bin swarm
	$(AS_ROOT) scripts/test-wan.sh target/debug/swarm

bench-network: ## compare the overlay with wireguard-go and boringtun-cli; ONLY="tcp udp flood dns updates mesh" selects parts, "awake" keeps cores from idling
	scripts/setup.sh bench-network
	$(CARGO) bench --locked -p overlay --bench network -- $(ONLY)

.PHONY: bench-proxy
bench-proxy: $(if $(BINARY),,build) ## compare the HTTP proxy with Caddy and Traefik
	scripts/setup.sh bench-proxy
	$(AS_ROOT) python3 -B tests/bench/proxy.py $(or $(BINARY),$(SWARM))

.PHONY: bench-metrics
bench-metrics: $(if $(BINARY),,build) ## measure a scrape, the usage history and an idle node; EARLIER=PATH compares with another binary
	scripts/setup.sh bench-metrics
	$(AS_ROOT) python3 -B tests/bench/metrics.py $(or $(BINARY),$(SWARM)) $(EARLIER)

.PHONY: bench-dashboard
bench-dashboard: $(if $(BINARY),,build) ## measure the dashboard in Chromium with 1,000 services and 10,000 tasks
	scripts/setup.sh ui bench-dashboard
	cd src/ui && $(AS_ROOT) "$$(command -v node)" scripts/run.mjs bench/overview.ts $(abspath $(or $(BINARY),$(SWARM)))

# The lightweight nodes are built without LTO, which would take longer than the benchmark.
.PHONY: bench-scale
bench-scale: $(if $(BINARY),,build) ## measure three managers with 10, 100 and 1,000 lightweight nodes; SIZES="10 300", ROUNDS=n, WRITE=1 updates docs/benchmarks.md
	scripts/setup.sh bench-scale
	CARGO_PROFILE_BENCH_LTO=off CARGO_PROFILE_BENCH_CODEGEN_UNITS=16 $(CARGO) bench --locked -p node --bench scale -- \
	  $(abspath $(or $(BINARY),$(SWARM))) $(SIZES:%=--nodes %) $(ROUNDS:%=--rounds %) $(if $(WRITE),--write $(CURDIR)/docs/benchmarks.md)

clean: ## remove build output
	$(if $(wildcard target/vm/debian-*),$(AS_ROOT) rm -rf --one-file-system target/vm/debian-*)
	$(CARGO) clean

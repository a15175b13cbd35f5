# The front door. `make` alone lists what there is.
SHELL := /bin/bash
.SHELLFLAGS := -euo pipefail -c
.DEFAULT_GOAL := help
MAKEFLAGS += --no-print-directory

# scripts/setup.sh puts cargo-nextest and other tools there.
export PATH := $(PATH):$(CURDIR)/target/tools
export CARGO ?= cargo
SWARM := target/release/swarm
DEMO_SWARM := target/demo/swarm
NAME ?= demo
NODES ?= 3
# Where `make install` puts the program.
PREFIX ?= /usr/local
# The architecture of `make dist`.
ARCH := $(shell uname -m)
# The clients that `make dist` also builds.
CLIENTS := linux-x86_64 linux-aarch64 macos-aarch64 macos-x86_64 windows-x86_64
# A prebuilt binary for `install`, `dist`, `test-docker`, `test-compose`, `test-proxy-comparison`, `test-windows`, `bench`, `bench-proxy`, `bench-metrics`, `bench-history`, `bench-backup`, `bench-restore`, `bench-snapshots`, `bench-standby`, `bench-logs`, `bench-undo`, `bench-scale`, `test-vm-systemd`, `test-vm-cluster` and `test-vm-arm64` to use instead of building one.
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

# The number of simulated clusters in `make test-sim` and `make soak`. Without it, the latter does not end.
SEEDS ?=
# Parts of what `make bench` measures beside Docker Swarm; all when none is given.
ONLY ?=
# The one system that `make bench` or `make test-compose` runs (swarm or docker), and the former's number of rounds.
SIDE :=
ROUNDS :=
# The numbers of nodes in `make bench-scale`.
SIZES :=
# The scale factor of pgbench in `make bench-standby` and `make bench-undo`.
SCALE :=
# What reads text from outside, each with a fuzz target; and the seconds that each of them gets.
FUZZ_TARGETS ?= $(shell sed -n '/^\[\[bin]]/,$$s/^name = "\(.*\)"/\1/p' fuzz/Cargo.toml)
FUZZ_SECONDS ?= 60

# The seed of `make chaos` and `make test-lifecycle`, and for how many seconds they go on.
SEED ?=
DURATION ?=

# The commit of the last release, as in tests/cluster/release/mod.rs.
LAST_RELEASE := 7be6b3da
# $(call ignored,PROFILE): runs the ignored tests that a profile of .config/nextest.toml selects.
# scripts/check-test-plan.sh looks for these options in the commands of `make test-release`.
ignored = $(CARGO) nextest run --locked --workspace --run-ignored only --profile $(1)

.PHONY: install uninstall dist check-dist publish lint-scripts test-vm-kernel test-vm-systemd test-vm-arm64
.PHONY: help demo demo-down test test-unit test-sim test-cluster test-upgrade release-fixture chaos test-vm soak fuzz check tidy deny bench bench-network build clean

# $(call targets,TITLE,PATTERN): a group of `make help`. A target is in the first group that matches it.
targets = '$(1)=^($(2))$$'
help:
	@awk -f scripts/help.awk Makefile \
	  $(call targets,Start here,demo|demo-down|test|check|install) \
	  $(call targets,Build and package,ui|build.*|docs|dist|uninstall|clean) \
	  $(call targets,What CI runs,test-all|test-unit|test-sim|test-cluster|lint-.*|tidy) \
	  $(call targets,Release,test-release|check-.*|release-.*|publish) \
	  $(call targets,Benchmarks,bench.*) \
	  $(call targets,Long tests,.*)

.PHONY: ui lint-ui
ui: ## build the dashboard into src/ui/dist; the next cargo build embeds it
	scripts/setup.sh ui
	npm --prefix src/ui run --silent build >&2

build: ui ## build the release binary, target/release/swarm
	scripts/setup.sh build
	$(CARGO) build --release --locked -p swarm

.PHONY: build-optimized docs
build-optimized: ui ## build target/optimized/swarm: like the release binary, but with symbols and without LTO
	scripts/setup.sh build
	$(CARGO) build --profile optimized --locked -p swarm

docs: ## build the manual as a searchable site in target/book, and check its links
	scripts/setup.sh docs
	scripts/docs.sh

install: $(if $(BINARY),,build-optimized) ## install the binary, systemd units, man pages and completions under PREFIX (/usr/local)
	scripts/dist.sh tree $(or $(BINARY),target/optimized/swarm) target/install
	$(AS_ROOT) env DESTDIR=$(DESTDIR) scripts/install.sh --prefix $(PREFIX) target/install/tree

uninstall: ## stop all containers and undo `make install`; keeps /var/lib/swarm
	$(AS_ROOT) env DESTDIR=$(DESTDIR) scripts/install.sh --prefix $(PREFIX) --uninstall

dist: $(CLIENTS:%=dist-client-%) ## build a .deb, an .rpm, a tarball and the clients in target/dist; ARCH=x86_64|aarch64, CLIENTS= omits the clients
	scripts/setup.sh dist $(call cross,$(ARCH))
	$(call with_binary,$(ARCH),release) scripts/dist.sh packages "$$binary" target/dist

dist-client-%: ui
	scripts/setup.sh client-$(firstword $(subst -, ,$*))
	binary=$$(scripts/build-client.sh $* release); scripts/dist.sh client "$$binary" target/dist

check-dist: ## check target/dist with lintian and systemd-analyze, and test install.sh
	scripts/setup.sh check-dist
	scripts/check-dist.sh target/dist

.PHONY: check-workflow
check-workflow: ## run the set-up of each job of the GitHub workflow in a bare Debian root; ONLY="vm" selects jobs
	scripts/setup.sh check-workflow
	$(AS_ROOT) env PATH="$$PATH" HOME="$$HOME" scripts/check-workflow.sh $(ONLY)

publish: ## upload target/dist as a draft GitHub release; TAG=vVERSION
	@[ -f target/dist/swarm-$(TAG:v%=%)-linux-$(ARCH).tar.gz ] || \
	  { echo "publish: target/dist has no packages for TAG='$(TAG)'; check the version in Cargo.toml and run: make dist" >&2; exit 1; }
	@grep -q '^release_url=https://.*/$(TAG)$$' target/dist/install.sh || \
	  { echo "publish: target/dist does not know its address; set SWARM_RELEASE_URL to this tag's downloads and run: make dist" >&2; exit 1; }
	scripts/setup.sh publish
	gh release create $(TAG) --draft --title $(TAG) --notes "See CHANGELOG.md." target/dist/*

demo: ## start a three-host cluster on this machine and deploy a demo stack
	scripts/setup.sh demo
	@if scripts/setup.sh ui; then $(MAKE) ui; else echo "demo: the dashboard is left out" >&2; fi
	$(CARGO) build --profile demo --locked -p swarm
	$(AS_ROOT) scripts/demo.sh up $(DEMO_SWARM) $(NAME) $(NODES)

demo-down: ## remove the demo cluster
	$(AS_ROOT) scripts/demo.sh down $(DEMO_SWARM) $(NAME)

.PHONY: test-all test-release test-tools test-ui test-timers test-optimized
test: ## run the crates' own tests, a few simulator seeds and one three-node deployment (as root)
	scripts/test.sh quick

test-all: ## run `make test`, then the kernel, cluster, dashboard and simulator tests
	scripts/test.sh all $(if $(filter check,$(MAKECMDGOALS)),$(LINTS))

RELEASE_PARTS := test-all check-workflow test-upgrade test-lifecycle test-long test-log-drivers test-timers test-optimized \
  test-ageing test-fleet test-docker test-buildx test-compose test-proxy-comparison test-webapps test-projects test-move-in test-failover test-outages \
  test-undo test-databases test-logs test-lossless test-windows test-wan chaos fuzz test-vm-kernel test-vm-systemd test-vm-cluster test-vm-arm64
# Has a file for each part that has passed, with the commit that it tested.
PASSED := target/test-release/$(shell sed -n 's/^version = "\(.*\)"/\1/p' Cargo.toml)
test-release: ## run `make check test-all` and every long target; takes hours, and resumes; AGAIN="chaos fuzz" repeats parts
	$(if $(filter-out $(RELEASE_PARTS),$(AGAIN)),$(error AGAIN has an unknown part; known: $(RELEASE_PARTS)))
	@mkdir -p $(PASSED) && rm -f $(AGAIN:%=$(PASSED)/%)
	@$(MAKE) --keep-going $(RELEASE_PARTS:%=$(PASSED)/%)
	@echo "Each part has passed, at these commits:" && cd $(PASSED) && grep -H . $(RELEASE_PARTS)

$(PASSED)/%:
	@git describe --always --dirty > $@.running
	$(MAKE) SEEDS=1000 $(if $(filter test-all,$*),check) $*
	@mv $@.running $@

test-unit: test-ui ## run each crate's and the dashboard's tests, without the cluster tests
	scripts/test.sh profile default

test-tools:
	scripts/setup.sh test

test-ui: ui
	npm --prefix src/ui run --silent test

test-timers: ## test the overlay across WireGuard's rekeying and session expiry, which takes five minutes
	scripts/setup.sh test
	$(call ignored,soak)

test-optimized: ## test gossip among 1,000 members, which needs an optimised build
	scripts/setup.sh test-quick
	$(CARGO) nextest run --locked --cargo-profile optimized -p swarm-core --lib --run-ignored only --profile optimized

test-sim: ## run the simulator's scenarios, 200 simulated clusters with faults, and the mutation checks; SEEDS=n
	$(CARGO) run --locked --quiet -p sim --profile sim -- --scenarios
	$(CARGO) run --locked --quiet -p sim --profile sim -- --seeds 0..$(or $(SEEDS),200)
	$(CARGO) run --locked --quiet -p sim --profile sim -- --mutations

soak: ## fuzz, test the overlay's timers, then simulate until stopped or a failure; SEEDS=n limits the runs
	@if scripts/setup.sh fuzz; then $(MAKE) fuzz; \
	else echo "soak: NOTHING WAS FUZZED: cargo-fuzz cannot be had here, see above" >&2; fi
	$(MAKE) test-timers
	$(CARGO) run --locked --quiet -p sim --profile sim -- $(if $(SEEDS),--seeds 1000..$$((1000 + $(SEEDS))),--soak 1000)

# cargo-fuzz asks for a nightly compiler; the pinned one does it when it is told so. What is found is kept in
# target/fuzz/found, and what leads to new places in target/fuzz/corpus. No sanitizer: the crates that are fuzzed
# forbid unsafe code.
fuzz: export CARGO_PROFILE_RELEASE_LTO := off
fuzz: export CARGO_PROFILE_RELEASE_STRIP := none
fuzz: export CARGO_PROFILE_RELEASE_DEBUG := 1
fuzz: export CARGO_PROFILE_RELEASE_OPT_LEVEL := 3
fuzz: ## the fuzz targets, a minute each; FUZZ_SECONDS=n, FUZZ_TARGETS="compose bodies"
	scripts/setup.sh fuzz
	@for target in $(FUZZ_TARGETS); do \
	  mkdir -p target/fuzz/corpus/$$target target/fuzz/found; \
	  RUSTC_BOOTSTRAP=1 $(CARGO) fuzz run --features libfuzzer --debug-assertions --sanitizer none --fuzz-dir fuzz --target-dir target/fuzz \
	    $$target target/fuzz/corpus/$$target fuzz/seeds/$$target \
	    -- -max_total_time=$(FUZZ_SECONDS) -artifact_prefix=target/fuzz/found/$$target- -print_final_stats=1 -verbosity=0; \
	done

test-cluster: ui ## test the real binary on three hosts in network namespaces
	scripts/test.sh profile cluster

.PHONY: test-docker lint-python
test-docker: ## compare with Docker 28 what containers see and the API returns; ONLY="dns. run.hosts" selects probes
	scripts/setup.sh test-docker
	$(if $(BINARY),,$(CARGO) build --locked --workspace --bin swarm)
	$(AS_ROOT) python3 -B tests/docker/run.py $(or $(BINARY),target/debug/swarm) $(ONLY)

.PHONY: test-long
test-long: ## the long cluster tests: maintenance and upgrades under load, machines, outages, other clients
	scripts/setup.sh test dist
	$(CARGO) build --locked --workspace --bins --tests
	CI=true $(call ignored,long)

.PHONY: test-lifecycle
test-lifecycle: ## take generated projects through deploys, faults and restores; SEED=n DURATION=seconds, TRAITS=, EVENTS=, BINARY=
	scripts/setup.sh test
	$(if $(BINARY),,scripts/build-release.sh $(LAST_RELEASE))
	$(foreach name,SEED DURATION TRAITS EVENTS,SWARM_LIFECYCLE_$(name)='$($(name))') SWARM_LIFECYCLE_BINARY='$(abspath $(BINARY))' \
	  $(call ignored,lifecycle) --no-capture

.PHONY: test-ageing
test-ageing: $(if $(BINARY),,build-optimized) ## check that a node does not grow under health checks, restarts, deploys, previews and aborted streams
	scripts/setup.sh bench-metrics
	$(AS_ROOT) scripts/isolate.sh python3 -B tests/bench/ageing.py $(or $(BINARY),target/optimized/swarm)

.PHONY: test-fleet
test-fleet: $(if $(BINARY),,build-optimized) ## 30 daemons with 600 containers: a deploy, a rolling update under requests, and a lost node
	scripts/setup.sh bench-metrics
	$(AS_ROOT) scripts/isolate.sh python3 -B tests/bench/fleet.py $(or $(BINARY),target/optimized/swarm)

.PHONY: test-log-drivers
test-log-drivers: ## ship 100,000 lines to rsyslog and journald, which are stopped for 30 s in between
	scripts/setup.sh test
	CI=true $(call ignored,log-drivers) --no-capture

.PHONY: test-buildx
test-buildx: ## build stacks with buildx on Docker 28; with SWARM_BUILDKIT_ARCHIVE, also in a container on our daemon
	scripts/setup.sh test test-docker
	$(call ignored,buildx) --no-capture

.PHONY: test-compose
test-compose: ## compare how `swarm deploy` and Docker Compose read files and run projects; ONLY="names. stop.order" runs only those projects
	scripts/setup.sh test test-docker
ifeq ($(ONLY),)
	$(CARGO) build --locked -p compose --example stack-config
	python3 -B tests/corpus/compare_compose.py $(or $(SWARM_COMPOSE_CORPUS),../shared/compose-corpus)
endif
	$(if $(BINARY),,$(CARGO) build --locked --workspace --bin swarm)
	$(AS_ROOT) env PYTHONPATH=tests/docker python3 -B tests/compose/main.py $(SIDE:%=--side %) $(or $(BINARY),target/debug/swarm) $(ONLY)

# Debian's Python, because another one in PATH would not find python3-hpack.
.PHONY: test-proxy-comparison
test-proxy-comparison: ## compare what the HTTP proxy forwards with nginx, Caddy and Traefik; ONLY="host. h2.trailers" selects cases
	scripts/setup.sh test-proxy-comparison
	$(if $(BINARY),,$(CARGO) build --locked --workspace --bin swarm)
	$(AS_ROOT) scripts/isolate.sh env PYTHONPATH=tests/bench /usr/bin/python3 -B tests/proxy/main.py $(or $(BINARY),target/debug/swarm) $(ONLY)

.PHONY: test-webapps
test-webapps: ## run Socket.IO, Next.js, gRPC, oauth2-proxy, HAProxy and lego with routes; ONLY="grpc login" selects some
	scripts/setup.sh test-webapps
	tests/webapps/setup.sh
	$(if $(BINARY),,$(CARGO) build --locked --workspace --bin swarm)
	$(AS_ROOT) scripts/isolate.sh python3 -B tests/webapps/main.py $(or $(BINARY),target/debug/swarm) $(ONLY)

.PHONY: test-projects
test-projects: ## take Compose projects of real software through a crash, good and broken releases, a volume move and lost hosts; ONLY="wordpress django" selects some
	scripts/setup.sh test-projects
	tests/projects/setup.sh
	$(if $(BINARY),,$(CARGO) build --locked --workspace --bin swarm)
	$(AS_ROOT) scripts/isolate.sh python3 -B tests/projects/main.py $(or $(BINARY),target/debug/swarm) $(ONLY)
	$(AS_ROOT) scripts/isolate.sh python3 -B tests/projects/releases.py $(or $(BINARY),target/debug/swarm) $(ONLY)

.PHONY: test-undo
test-undo: ## take back a Django migration under kills, power cuts and a full disk; ONLY="plain disk node installing" selects some
	scripts/setup.sh test-projects test-failover
	tests/projects/setup.sh
	$(if $(BINARY),,$(CARGO) build --locked --workspace --bin swarm)
	$(AS_ROOT) scripts/isolate.sh python3 -B tests/projects/undo.py $(or $(BINARY),target/debug/swarm) $(ONLY)

.PHONY: test-move-in
test-move-in: ## move projects in from Docker 28, with interruptions; ONLY="wordpress stack" selects some, ONLY=benchmark times the copy, STORES=classic one image store
	scripts/setup.sh test test-docker test-projects
	tests/projects/setup.sh
	$(if $(BINARY),,$(CARGO) build --locked --workspace --bin swarm)
	for store in $(or $(STORES),classic containerd); do \
	  $(AS_ROOT) env DOCKER_STORE=$$store scripts/isolate.sh python3 -B tests/projects/move_in.py $(or $(BINARY),target/debug/swarm) $(ONLY) || exit; \
	done

.PHONY: test-failover
test-failover: ## destroy hosts and cut their power under databases with standby volumes; ONLY=hosts, ONLY=power-cuts or ONLY="leader send source-open" selects some
	scripts/setup.sh test-projects test-failover
	tests/projects/setup.sh
	$(if $(BINARY),,$(CARGO) build --locked --workspace --bin swarm)
	$(if $(filter hosts,$(or $(ONLY),hosts)),$(AS_ROOT) scripts/isolate.sh python3 -B tests/projects/failover.py $(or $(BINARY),target/debug/swarm))
	$(if $(filter-out hosts,$(or $(ONLY),power-cuts)),$(AS_ROOT) scripts/isolate.sh python3 -B tests/projects/power_cuts.py $(or $(BINARY),target/debug/swarm) $(filter-out hosts power-cuts,$(ONLY)))

.PHONY: test-outages
test-outages: ## take a project with three kinds of data through planned work and lost hosts; ONLY="drain move maintain shutdown link lose disk backup" selects some
	scripts/setup.sh test-projects
	tests/projects/setup.sh
	$(if $(BINARY),,$(CARGO) build --locked --workspace --bin swarm)
	$(AS_ROOT) scripts/isolate.sh python3 -B tests/projects/outages.py $(or $(BINARY),target/debug/swarm) $(ONLY)

.PHONY: test-databases
test-databases: ## dump, verify and upgrade real PostgreSQL, MariaDB and MySQL servers; ONLY="postgres verify-mysql node-installing" selects some
	scripts/setup.sh test-projects
	tests/projects/setup.sh databases
	$(if $(BINARY),,$(CARGO) build --locked --workspace --bin swarm)
	$(AS_ROOT) scripts/isolate.sh python3 -B tests/projects/databases.py $(or $(BINARY),target/debug/swarm) $(ONLY)

.PHONY: test-logs
test-logs: ## restore a real PostgreSQL server from its archived log; ONLY="mistake second-thoughts lost-host" selects some
	scripts/setup.sh test-projects
	tests/projects/setup.sh
	$(if $(BINARY),,$(CARGO) build --locked --workspace --bin swarm)
	$(AS_ROOT) scripts/isolate.sh python3 -B tests/projects/logs.py $(or $(BINARY),target/debug/swarm) $(ONLY)

.PHONY: test-lossless
test-lossless: ## cut the power 30 times under a lossless standby; ONLY="source-in-sync leader-detached link" selects some
	scripts/setup.sh test-projects test-failover
	tests/projects/setup.sh
	$(if $(BINARY),,$(CARGO) build --locked --workspace --bin swarm)
	$(AS_ROOT) scripts/isolate.sh python3 -B tests/projects/lossless.py $(or $(BINARY),target/debug/swarm) $(ONLY)

.PHONY: test-windows
test-windows: ## build the Windows client, and use it under Wine against a daemon
	scripts/setup.sh client-windows wine
	$(if $(BINARY),,$(CARGO) build --locked --workspace --bin swarm)
	client=$$(scripts/build-client.sh windows-x86_64 dev); \
	  $(AS_ROOT) scripts/isolate.sh scripts/test-windows.sh $(or $(BINARY),target/debug/swarm) "$$client"

test-upgrade: ## upgrade a cluster from the last release in each way, and go back
	scripts/setup.sh test test-upgrade dist
	scripts/build-release.sh $(LAST_RELEASE) dist
	$(call ignored,upgrade) --no-capture

release-fixture: ## write the data directory and the backups of the last release, which `make test-all` opens
	scripts/setup.sh test-quick test-upgrade
	scripts/build-release.sh $(LAST_RELEASE)
	$(call ignored,cluster) --no-capture write_the_fixture

# CI=true: without PostgreSQL this fails instead of being skipped.
chaos: ## PostgreSQL, then status and notifications, under random faults; SEED=n, DURATION=seconds
	scripts/setup.sh test
	CI=true SWARM_CHAOS_SEED=$(or $(SEED),$$RANDOM$$RANDOM) SWARM_CHAOS_SECONDS=$(or $(DURATION),600) \
	  $(CARGO) nextest run --locked --workspace --run-ignored all --profile chaos --no-capture

test-vm: test-vm-kernel test-vm-systemd test-vm-cluster ## run test-vm-kernel, test-vm-systemd and test-vm-cluster

test-vm-kernel: ## run the runtime, overlay and single-node tests in a cgroup v2 VM
	scripts/setup.sh vm
	scripts/vm-test.sh

test-vm-systemd: ## install, upgrade, reboot and purge the .deb in a Debian VM; ONLY="package rpm" selects parts
	scripts/setup.sh vm-systemd dist
	mkdir -p target/vm
	$(call with_binary,x86_64,demo) scripts/dist.sh packages "$$binary" target/vm-dist
	$(AS_ROOT) env VM_ACCEL=$(VM_ACCEL) scripts/vm-debian.sh systemd target/vm-dist $(ONLY)

.PHONY: test-vm-cluster
test-vm-cluster: $(if $(BINARY),,build-optimized) ## follow the guides on three Debian VMs: install, deploy, lose hosts, recover and upgrade; ONLY=guides or ONLY=upgrade
	scripts/setup.sh test test-docker test-projects vm-cluster dist
	tests/projects/setup.sh databases
	scripts/build-release.sh $(LAST_RELEASE) dist
	rm -rf target/vm-cluster && mkdir -p target/vm
	scripts/dist.sh deb $(or $(BINARY),target/optimized/swarm) target/vm-cluster
	$(AS_ROOT) env VM_ACCEL=$(VM_ACCEL) scripts/vm-debian.sh cluster target/vm-cluster \
	  /usr/bin/python3 -B $(CURDIR)/tests/guides/main.py $(CURDIR)/target/releases/$(LAST_RELEASE)/dist $(ONLY)

test-vm-arm64: ## cross-build for arm64 and run a node in an emulated VM
	scripts/setup.sh vm-arm64 $(call cross,aarch64)
	mkdir -p target/vm
	$(call with_binary,aarch64,demo) $(AS_ROOT) scripts/vm-debian.sh arm64 "$$binary"

# The checks that compile nothing.
LINTS := lint-format lint-scripts lint-python lint-ui deny docs
.PHONY: lint-format lint-rust
check: ## formatting, lints, licences, advisories, the manual, rustdoc, tidy and 50 simulated clusters
ifeq ($(filter test-all,$(MAKECMDGOALS)),)
	$(MAKE) $(LINTS) lint-rust tidy
	$(CARGO) run --locked --quiet -p sim --profile sim -- --seeds 0..50
else
	@echo "check: runs as part of test-all"
endif

lint-format:
	$(CARGO) fmt --all --check

# With clippy's environment and features, rustdoc reuses its output instead of checking every crate again.
# --examples selects the features of dev-dependencies, as --all-targets does.
AS_CLIPPY = RUSTC_WORKSPACE_WRAPPER=$$(rustc --print sysroot)/bin/clippy-driver CLIPPY_ARGS=-D__CLIPPY_HACKERY__warnings__CLIPPY_HACKERY__
lint-rust: ## run clippy, also on the fuzz targets, and rustdoc
	scripts/setup.sh build
	$(CARGO) clippy --locked --workspace --features fuzz/targets --all-targets --keep-going --quiet -- -D warnings
	$(AS_CLIPPY) RUSTDOCFLAGS="-D warnings" $(CARGO) doc --locked --workspace --features fuzz/targets \
	  --lib --bin swarm --bin swarm-client --examples --no-deps --keep-going --quiet

lint-ui: ui ## run tsc, eslint and prettier on the dashboard and its browser test
	npm --prefix src/ui run --silent check

lint-scripts: ## run shellcheck on the scripts and actionlint on the workflow
	scripts/setup.sh lint-scripts
	shellcheck -x src/cli/commands/machine/host.sh src/model/state/database/*.sh tests/guides/*.sh tests/webapps/setup.sh tests/projects/setup.sh tests/projects/images/*/usr/local/bin/*.sh tests/cluster/harness/bare-host.sh tests/cluster/lifecycle/app.sh compose/{postgres-ha,floating-address}/*.sh vagrant/scenario.sh packaging/hook.sh packaging/deb/{postinst,prerm,postrm} scripts/{install,dist,check-dist,cross-build,build-client,test-windows,vm-debian}.sh scripts/vm/debian/*.sh
	shellcheck -x --check-sourced .ci/run scripts/{test,isolate,low-priority,cgroup-v2,check-test-plan,check-workflow,build-release,docs}.sh
	@if [ -x target/tools/actionlint ]; then target/tools/actionlint .github/workflows/*.yml; \
	  sed -n '/^name: Deploy/,/^```/p' docs/ci.md | sed '$$d' | target/tools/actionlint -; \
	else echo "lint-scripts: workflow NOT checked: install actionlint or micromamba" >&2; fi

lint-python: export PYTHONPATH := $(CURDIR)/target/tools/python-lint
lint-python: ## run ruff, mypy and the unit tests of tests/docker and tests/compose
	scripts/setup.sh lint-python
	$$PYTHONPATH/bin/ruff format --no-cache --quiet --diff --config tests/docker/pyproject.toml tests/docker tests/bench tests/corpus tests/proxy
	$$PYTHONPATH/bin/ruff check --no-cache --quiet --config tests/docker/pyproject.toml --config 'src=["tests/docker"]' tests/docker tests/bench tests/corpus tests/proxy
	cd tests/docker && python3 -m mypy --cache-dir $(CURDIR)/target/mypy --no-error-summary . ../bench/*.py ../corpus/*.py ../proxy/*.py
	$$PYTHONPATH/bin/ruff format --no-cache --quiet --diff --config tests/docker/pyproject.toml tests/webapps
	$$PYTHONPATH/bin/ruff check --no-cache --quiet --config tests/docker/pyproject.toml --config 'src=["tests/webapps"]' tests/webapps
	cd tests/webapps && python3 -m mypy --strict --cache-dir $(CURDIR)/target/mypy --no-error-summary .
	cd tests/docker && python3 -B -m unittest --quiet test_compare
	$$PYTHONPATH/bin/ruff format --no-cache --quiet --diff --config tests/docker/pyproject.toml tests/compose
	$$PYTHONPATH/bin/ruff check --no-cache --quiet --config tests/docker/pyproject.toml --config 'src=["tests/compose", "tests/docker"]' tests/compose
	cd tests/compose && MYPYPATH=../docker python3 -m mypy --strict --cache-dir $(CURDIR)/target/mypy --no-error-summary .
	cd tests/compose && PYTHONPATH=../docker python3 -B -m unittest --quiet test_verdict
	$$PYTHONPATH/bin/ruff format --no-cache --quiet --diff --config tests/docker/pyproject.toml tests/projects
	$$PYTHONPATH/bin/ruff check --no-cache --quiet --config tests/docker/pyproject.toml --config 'src=["tests/projects"]' tests/projects
	cd tests/projects && python3 -m mypy --strict --cache-dir $(CURDIR)/target/mypy --no-error-summary .
	$$PYTHONPATH/bin/ruff format --no-cache --quiet --diff --config tests/docker/pyproject.toml tests/guides
	$$PYTHONPATH/bin/ruff check --no-cache --quiet --config tests/docker/pyproject.toml --config 'src=["tests/guides"]' tests/guides
	cd tests/guides && python3 -m mypy --strict --cache-dir $(CURDIR)/target/mypy --no-error-summary .
	cd tests/guides && python3 -B -m unittest --quiet test_pages
	$$PYTHONPATH/bin/ruff format --no-cache --quiet --diff --config tests/docker/pyproject.toml compose/shop compose/scheduler
	$$PYTHONPATH/bin/ruff check --no-cache --quiet --config tests/docker/pyproject.toml compose/shop compose/scheduler
	python3 -m mypy --strict --cache-dir target/mypy --no-error-summary compose/shop/web/app.py compose/scheduler/gang.py

tidy: ## check source tree rules: imports, file sizes, unsafe, terminology
	$(CARGO) test --locked --quiet -p tidy

# The advisory database comes from a git host, not from a package registry: where it cannot be had,
# that is said, and the other checks count.
deny:
	scripts/setup.sh check
	$(CARGO) deny --log-level error check bans licenses sources
	@if timeout 60 $(CARGO) deny --log-level error fetch db >/dev/null 2>&1; then \
	  $(CARGO) deny --log-level error check advisories; \
	else echo "deny: advisories NOT checked: the advisory database cannot be fetched from here" >&2; fi

bench: $(if $(BINARY),,build) ## compare with Docker Swarm 28; WRITE=1 updates docs/internals/benchmarks.md, ONLY="pull logs" selects phases, SIDE=swarm skips Docker
	scripts/setup.sh bench
	$(CARGO) run --locked --release -p bench -- $(or $(BINARY),$(SWARM)) $(ONLY:%=--only %) $(SIDE:%=--side %) $(ROUNDS:%=--rounds %) $(if $(WRITE),--write docs/internals/benchmarks.md)

.PHONY: test-wan
test-wan: ## four hosts for ten minutes at 250 ms round trip with 2% loss: no node may be declared down
	scripts/setup.sh wan
	$(CARGO) build --locked --workspace --bin swarm
	$(AS_ROOT) scripts/test-wan.sh target/debug/swarm

bench-network: ## compare the overlay with wireguard-go and boringtun-cli; ONLY="tcp udp flood dns updates mesh paths" selects parts, "awake" keeps cores from idling
	scripts/setup.sh bench-network
	$(CARGO) bench --locked -p overlay --bench network -- $(ONLY)

.PHONY: bench-proxy
bench-proxy: $(if $(BINARY),,build) ## compare the HTTP proxy with nginx, HAProxy, Caddy and Traefik
	scripts/setup.sh bench-proxy
	$(AS_ROOT) python3 -B tests/bench/proxy.py $(or $(BINARY),$(SWARM))

.PHONY: bench-metrics
bench-metrics: $(if $(BINARY),,build) ## measure a scrape, the usage history and an idle node; EARLIER=PATH compares with another binary
	scripts/setup.sh bench-metrics
	$(AS_ROOT) python3 -B tests/bench/metrics.py $(or $(BINARY),$(SWARM)) $(EARLIER)

.PHONY: bench-history
bench-history: $(if $(BINARY),,build) ## measure 30 days of history with 100 services; EARLIER=PATH is a binary without one, built alike
	scripts/setup.sh ui bench-proxy bench-dashboard
	$(CARGO) build --locked --profile optimized -p history --example month
	$(AS_ROOT) scripts/isolate.sh python3 -B tests/bench/history.py $(or $(BINARY),$(SWARM)) target/optimized/examples/month $(EARLIER)

.PHONY: bench-growth
bench-growth: $(if $(BINARY),,build) ## measure each read route with 20 and with 200 containers, images, volumes and files
	scripts/setup.sh bench-metrics
	$(AS_ROOT) scripts/isolate.sh python3 -B tests/bench/growth.py $(or $(BINARY),$(SWARM))

.PHONY: bench-checks
bench-checks: $(if $(BINARY),,build) ## measure the CPU and the writes of a node's checks
	scripts/setup.sh bench-metrics
	$(AS_ROOT) scripts/isolate.sh python3 -B tests/bench/checks.py $(or $(BINARY),$(SWARM))

.PHONY: bench-neighbours
bench-neighbours: $(if $(BINARY),,build) ## measure an update beside 100,000 replicas, and the cost of large dry runs
	scripts/setup.sh bench-metrics
	$(AS_ROOT) scripts/isolate.sh python3 -B tests/bench/neighbours.py $(or $(BINARY),$(SWARM))

.PHONY: bench-daily
bench-daily: $(if $(BINARY),,build) ## compare the daily commands with Docker Compose; ONLY="one three containerd ssh files" selects settings
	scripts/setup.sh test test-docker
	$(AS_ROOT) scripts/isolate.sh python3 -B tests/bench/daily.py $(or $(BINARY),$(SWARM)) $(ROUNDS:%=--rounds=%) $(if $(ONLY),--only $(ONLY))

.PHONY: bench-backup
bench-backup: $(if $(BINARY),,build) ## measure how long a backup freezes a busy database of 1 GB, on XFS and ext4
	scripts/setup.sh test
	$(AS_ROOT) scripts/isolate.sh python3 -B tests/bench/backup.py $(or $(BINARY),$(SWARM))

.PHONY: bench-standby
bench-standby: $(if $(BINARY),,build) ## measure what the rounds of a standby cost, on XFS and ext4; ONLY="sqlite files pgbench" selects some
	scripts/setup.sh test
	$(AS_ROOT) scripts/isolate.sh python3 -B tests/bench/standby.py $(or $(BINARY),$(SWARM)) $(SCALE:%=--scale=%) $(if $(ONLY),--only $(ONLY))

.PHONY: bench-logs
bench-logs: $(if $(BINARY),,build) ## measure pgbench with a lossless standby beside a synchronous replica, and with the log's archive
	scripts/setup.sh test-projects test-failover
	tests/projects/setup.sh
	$(AS_ROOT) scripts/isolate.sh python3 -B tests/projects/log_benchmark.py $(or $(BINARY),$(SWARM))

.PHONY: bench-undo
bench-undo: $(if $(BINARY),,build) ## measure a checkpoint of a 1 GB database and its undo beside pg_restore, on XFS and ext4; SCALE=680 for 10 GB
	scripts/setup.sh test
	$(AS_ROOT) scripts/isolate.sh python3 -B tests/bench/undo.py $(or $(BINARY),$(SWARM)) $(SCALE:%=--scale=%)

.PHONY: bench-restore
bench-restore: $(if $(BINARY),,build) ## measure how long the restore of a stack with 1 GB takes, beside plain restic
	scripts/setup.sh test
	$(AS_ROOT) scripts/isolate.sh python3 -B tests/bench/restore.py $(or $(BINARY),$(SWARM))

.PHONY: bench-snapshots
bench-snapshots: $(if $(BINARY),,build) ## measure how long listing the backups of 20 volumes takes, beside plain restic
	scripts/setup.sh test
	$(AS_ROOT) scripts/isolate.sh python3 -B tests/bench/snapshots.py $(or $(BINARY),$(SWARM))

.PHONY: bench-dashboard
bench-dashboard: $(if $(BINARY),,build) ## measure the dashboard in Chromium with 1,000 services and 10,000 tasks
	scripts/setup.sh ui bench-dashboard
	cd src/ui && $(AS_ROOT) "$$(command -v node)" bench/overview.ts $(abspath $(or $(BINARY),$(SWARM)))

# The lightweight nodes are built without LTO, which would take longer than the benchmark.
.PHONY: bench-scale
bench-scale: $(if $(BINARY),,build) ## measure three managers with 10, 100 and 1,000 lightweight nodes; SIZES="10 300", ROUNDS=n, WRITE=1 updates docs/internals/benchmarks.md
	scripts/setup.sh bench-scale
	$(CARGO) bench --locked --profile optimized -p node --bench scale -- \
	  $(abspath $(or $(BINARY),$(SWARM))) $(SIZES:%=--nodes %) $(ROUNDS:%=--rounds %) $(if $(WRITE),--write $(CURDIR)/docs/internals/benchmarks.md)

clean: ## remove build output
	$(if $(wildcard target/vm/debian-*),$(AS_ROOT) rm -rf --one-file-system target/vm/debian-*)
	$(CARGO) clean

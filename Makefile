# `make help` lists the targets. `make demo` runs an example cluster, and `make test` runs the tests. CONTRIBUTING.md
# describes the sets of tests.

SHELL := bash
.SHELLFLAGS := -euo pipefail -c
.DEFAULT_GOAL := help
MAKEFLAGS += --no-print-directory

CARGO ?= cargo
PREFIX ?= $(HOME)/.local
# Plugins to build and install. Add `ec2` to get the strategies for AWS.
PLUGINS ?= gossip epmd dns k8s postgres basic
# Profile of Cargo. `dist` adds link-time optimisation, which takes several times as long.
PROFILE ?= release
TARGET := $(or $(CARGO_TARGET_DIR),target)
PROGRAM := $(TARGET)/$(PROFILE)/cluster-host
LIBRARIES := $(TARGET)/$(PROFILE)
REAL_SERVERS := $(subst $() ,:,$(patsubst %,$(abspath $(TARGET))/real/%/bin,servers postgres nginx))
# Extension of plugin files.
SO := $(if $(filter Darwin,$(shell uname)),dylib,so)
# The shell does not expand `PREFIX=~/opt` in all cases.
ROOT := $(DESTDIR)$(patsubst ~/%,$(HOME)/%,$(PREFIX))
# Most tests wait for processes and networks, so more tests than cores run at the same time.
export RUST_TEST_THREADS ?= $(shell expr 5 \* $$(getconf _NPROCESSORS_ONLN))
# Seed of random tests. It is fixed, so that each run has the same result. `make soak` uses a new seed.
export PROPTEST_RNG_SEED ?= 1
# By default, idle threads of Erlang spin. On a busy machine, a node then needs ten times as long to start.
export ERL_AFLAGS ?= +S 1:1 +sbwt none +sbwtdcpu none +sbwtdio none

.PHONY: help
help: ## List the targets
	@awk -F ':.*## ' '/^[a-z0-9-]+:.*## / { printf "  make %-14s %s\n", $$1, $$2 }' $(MAKEFILE_LIST)

# One call of Cargo builds everything, so that each dependency has one set of features, and is compiled once.
.PHONY: build
build: ## Build cluster-host and its plugins, into target/release/
	$(CARGO) build --locked --profile $(PROFILE) --package 'cluster-host*' --package 'strategy-*'
ifneq ($(filter ec2,$(PLUGINS)),)
	$(CARGO) build --locked --profile $(PROFILE) --manifest-path strategy-ec2/Cargo.toml --target-dir "$(TARGET)"
endif

.PHONY: install
install: build ## Install cluster-host and its plugins. Options: PREFIX (default: ~/.local), DESTDIR, PLUGINS
	umask 022; mkdir -p "$(ROOT)/bin" "$(ROOT)/lib/cluster-host/plugins"
	install -m 755 "$(PROGRAM)" "$(ROOT)/bin/"
	install -m 644 $(PLUGINS:%="$(LIBRARIES)/libstrategy_%.$(SO)") "$(ROOT)/lib/cluster-host/plugins/"

.PHONY: uninstall
uninstall: ## Remove the files of `make install`. Third-party plugins stay
	rm -f "$(ROOT)/bin/cluster-host" "$(ROOT)"/lib/cluster-host/plugins/libstrategy_{gossip,epmd,dns,k8s,postgres,basic,ec2}.$(SO)
	rmdir "$(ROOT)"/lib/cluster-host{/plugins,} 2>/dev/null || true

.PHONY: plugins
plugins: build ## Copy the plugins into plugins/, to run cluster-host in this directory without installing it
	install -m 644 $(PLUGINS:%="$(LIBRARIES)/libstrategy_%.$(SO)") plugins/

.PHONY: elixir
elixir: build ## Build the package for Elixir and Erlang, into dist/cluster_host/
	scripts/elixir-package.sh dist/cluster_host "$(PROGRAM)-bundle"

# With `--test`, Cargo builds the dependencies with the same features as `make test`, so that they are built only once.
# The test `strategies` depends on the plugins.
.PHONY: demo
demo: ## Run a cluster of three nodes on this machine, kill one, and add a plugin
	$(CARGO) build --bin cluster-host --test strategies
	scripts/demo.sh "$(TARGET)/debug/cluster-host" "$(TARGET)/debug/deps"

# Sets of tests. CONTRIBUTING.md describes which tests are in each set.
.PHONY: test
test: setup-tests ## Run the tests that this machine allows. With STRICT=1, a skipped test is a failure
	scripts/test.sh rust test-doc demo test-elixir:namespaces,ip,erlang,elixir

.PHONY: lint
lint: ## Check the format, the wording, Clippy, the documentation and the licences of dependencies
	scripts/test.sh fmt wording clippy doc deny

.PHONY: test-long
test-long: setup-test-all ## Run tests that take long, or need servers, a browser or other unusual tools
	RUST_TEST_THREADS=4 scripts/test.sh rust:test-all ec2 publishable test-rebar3 \
	    test-networks:namespaces,ip,nft,python3,faketime

# The servers run in namespaces, where they reach no network, and end with the tests.
.PHONY: test-real
test-real: setup-tests ## Run tests with real Kubernetes, etcd, CoreDNS, Consul, Nomad, PostgreSQL 18, proxies, OTP 29 and Gleam. Needs micromamba
	scripts/setup/tests.sh real
	scripts/setup/tests.sh workflows
	$(CARGO) fetch --locked
	PATH=$(REAL_SERVERS):$$PATH RUST_TEST_THREADS=4 scripts/isolated.sh scripts/test.sh rust:test-real test-elixir-real workflows
	scripts/test.sh test-netsplits:namespaces,ip,nft,python3,openssl

.PHONY: test-all
test-all: test lint test-long test-real sim ## Run test, lint, test-long, test-real and sim

.PHONY: test-portable
test-portable: ## Run the tests that need no Linux, such as on macOS
	$(CARGO) test --locked --no-fail-fast --lib --test strategies --package cluster-host-bundle \
	    $(addprefix --package ,cluster-core cluster-client cluster-datagram cluster-detector cluster-plugin strategy-gossip)

.PHONY: test-doc
test-doc:
	$(CARGO) test --doc --no-fail-fast --quiet

# If a test fails, the summary contains the seed.
.PHONY: soak
soak: export PROPTEST_RNG_SEED := $(shell echo $$SRANDOM)
soak: export PROPTEST_CASES ?= 5000
soak: setup-test-all ## Run random tests with a new seed and many cases, and long load tests
	scripts/test.sh rust
	RUST_TEST_THREADS=1 scripts/test.sh rust:soak

.PHONY: sim
sim: export PROPTEST_CASES ?= 1000
sim: ## Simulate large clusters, and 1,000 clusters with random faults
	$(CARGO) test --profile sim --package simulation --no-fail-fast -- --include-ignored --show-output

.PHONY: sim-random
sim-random: export PROPTEST_CASES ?= 300
sim-random: ## Simulate 300 clusters with random faults
	$(CARGO) test --profile sim --package simulation --test random -- --ignored

.PHONY: fuzz
fuzz: ## Fuzz the decoders of external input. Options: FUZZ_SECONDS for each target, FUZZ_TARGETS
	scripts/setup/tests.sh fuzz
	scripts/fuzz.py

.PHONY: faults
faults: setup-tests ## Run daemons under faults, and write the effects to target/reliability/faults/
	scripts/setup/tests.sh faults
	rm -rf "$(TARGET)/reliability/faults"
	scripts/test.sh rust:faults

.PHONY: reliability
reliability: sim fuzz faults ## Run sim, fuzz and faults, and write their results to docs/reference/reliability.md
	scripts/reliability.py

.PHONY: setup-tests
setup-tests: ## Unpack the missing tools of `make test` below target/
	scripts/setup/tests.sh

.PHONY: setup-test-all
setup-test-all: setup-tests ## Install the Debian packages that `make test-all` needs
	scripts/setup/tests.sh all

.PHONY: fmt
fmt: ## Check the format of the code
	$(CARGO) fmt --all --check

.PHONY: wording
wording: ## Check all files for banned words, and the guide for long sentences
	scripts/wording.py

.PHONY: clippy
clippy: ## Check the code with Clippy, including the benchmarks
	$(CARGO) clippy --workspace --all-targets -- --deny warnings
	$(CARGO) clippy --package cluster-host --lib --no-default-features -- --deny warnings

# Zig compiles the C code of dependencies. Another compiler would invalidate the results in the usual directory.
.PHONY: clippy-macos
clippy-macos: ## Check the programs and plugins with Clippy for macOS. Needs micromamba or rustup
	scripts/setup/cross.sh
	PATH=$$(realpath "$(TARGET)/cross/bin"):$$PATH cargo-zigbuild clippy --locked --target aarch64-apple-darwin \
	    --target-dir "$(TARGET)/macos" --package 'cluster-*' --package 'strategy-*' -- --deny warnings

# Builds the programs and the end-to-end tests. With `--package`, many dependencies would have other features, and Cargo
# would compile them again.
.PHONY: debug
debug:
	$(CARGO) build --bin cluster-host --bin cluster-host-bundle --test e2e

# Tests the package for Elixir and Erlang in a directory. The nodes run in namespaces, where they find no other nodes, and end
# with the tests.
define mix-test
	cd "$(1)"; \
	mix format --check-formatted; \
	GUIDE_SOURCE="$(CURDIR)" "$(CURDIR)/scripts/isolated.sh" mix test
endef

.PHONY: test-elixir
test-elixir: debug ## Test the package for Elixir and Erlang
	scripts/elixir-package.sh "$(TARGET)/elixir" "$(TARGET)/debug/cluster-host-bundle"
	$(call mix-test,$(TARGET)/elixir)

.PHONY: test-otp
test-otp: debug ## Test the package with any OTP and Elixir on the PATH. Options: MIX_TEST_OPTIONS
	scripts/elixir-package.sh "$(TARGET)/elixir" "$(TARGET)/debug/cluster-host-bundle"
	cd "$(TARGET)/elixir"; GUIDE_SOURCE="$(CURDIR)" "$(CURDIR)/scripts/isolated.sh" mix test $(MIX_TEST_OPTIONS)

# A step of `make test-long`.
.PHONY: test-rebar3
test-rebar3:
	$(MAKE) test-otp MIX_TEST_OPTIONS="--only rebar3"

# A step of `make test-long`.
.PHONY: test-networks
test-networks: debug ## Test the failure detector and gossip under faults of real networks. Options: CASES
	python3 -B benches/failure_detection --test --program "$(TARGET)/debug/cluster-host" --plugins "$(TARGET)/debug/deps" \
	    $(if $(CASES),--cases $(CASES))

# A step of `make test-real`. Each version of Elixir formats code in its own way, so the format is not checked here.
.PHONY: test-elixir-real
test-elixir-real: debug
	scripts/elixir-package.sh "$(TARGET)/real/elixir" "$(TARGET)/debug/cluster-host-bundle"
	export GUIDE_SOURCE="$(CURDIR)" PATH=$$(realpath "$(TARGET)/real/beam/bin"):$$PATH; \
	cd "$(TARGET)/real/elixir"; \
	mix compile --warnings-as-errors; \
	"$(CURDIR)/scripts/isolated.sh" mix test --include real

# `make test-real` includes it.
.PHONY: test-netsplits
test-netsplits: NETSPLITS ?= --runs 1 --variants tcp tls delay
test-netsplits: debug ## Test `disconnect_after` on OTP 29. Needs micromamba. Options: NETSPLITS, such as --help
	scripts/setup/tests.sh real
	PATH=$$(realpath "$(TARGET)/real/beam/bin"):$$PATH python3 -B benches/failure_detection/netsplits.py $(NETSPLITS)

# The plugin has its own Cargo workspace, so the other checks do not include it.
.PHONY: ec2
ec2: debug setup-deny ## Check the plugin strategy-ec2. The server moto simulates Amazon
	export MOTO_SERVER CLUSTER_HOST CARGO_TARGET_DIR; \
	MOTO_SERVER=$$(scripts/setup/moto.sh); \
	CLUSTER_HOST=$$(realpath "$(TARGET)/debug/cluster-host"); \
	CARGO_TARGET_DIR=$$(realpath "$(TARGET)")/ec2; \
	cd strategy-ec2; \
	$(CARGO) fmt --check; \
	$(CARGO) clippy --locked --all-targets -- --deny warnings; \
	$(CARGO) test --locked; \
	export AWS_ACCESS_KEY_ID=a AWS_SECRET_ACCESS_KEY=a AWS_EC2_METADATA_DISABLED=true; \
	plugin=$$CARGO_TARGET_DIR/debug/deps/libstrategy_ec2.so; \
	options="name = 'a@{ip}', regions = ['eu-west-1'], endpoint = 'http://127.0.0.1:1'"; \
	"$$CLUSTER_HOST" plugins test "$$plugin" ec2 --config "{ $$options, auto_scaling_groups = ['a'] }"; \
	"$$CLUSTER_HOST" plugins test "$$plugin" ecs --config "{ $$options, cluster = 'a', service = 'a' }"; \
	$(CARGO) deny check --allow license-not-encountered bans licenses sources

.PHONY: reference
reference: ## Generate docs/reference/configuration.md
	UPDATE_EXPECT=1 $(CARGO) test --test e2e -- guide::reference::

.PHONY: doc
doc: ## Build the Rust documentation
	RUSTDOCFLAGS=--deny=warnings $(CARGO) doc --no-deps

# Creates the package of each crate, in the order of publication, without compiling it.
.PHONY: publishable
publishable: ## Check that all crates can be published
	$(CARGO) publish --workspace --dry-run --no-verify --allow-dirty

.PHONY: oldest-rust
oldest-rust: RUST = $(shell sed -n 's/^rust-version = "\(.*\)"/\1/p' Cargo.toml)
oldest-rust: ## Check the code with the compiler of `rust-version`. Needs rustup
	rustup toolchain install $(RUST) --profile minimal --no-self-update
	rustup run $(RUST) cargo check --locked --workspace --all-targets

.PHONY: workflows
workflows: ## Check .github/workflows with actionlint and ShellCheck. Needs micromamba
	scripts/setup/tests.sh workflows
	PATH=$$(realpath "$(TARGET)/real/workflows/bin"):$$PATH actionlint

.PHONY: release-check
release-check: ## Check the versions, the address and the changelog. Options: TAG, REPOSITORY
	release/release-check.sh "$(TAG)" "$(REPOSITORY)"

.PHONY: hex
hex: ## Build the package for Hex in dist/hex/, which downloads the archives of dist/SHA256SUMS. Needs Hex
	scripts/elixir-package.sh dist/hex --checksums dist/SHA256SUMS
	cd dist/hex; mix hex.build

.PHONY: setup-deny
setup-deny:
	scripts/setup/cargo.sh deny

.PHONY: deny
deny: setup-deny ## Check the licences and sources of dependencies, and forbidden crates
	$(CARGO) deny check bans licenses sources

# The feature `host` is for cluster-host itself, and not part of the promise in docs/internals/abi.md.
.PHONY: semver
semver: SEMVER_CHECKS = $(CARGO) semver-checks --baseline-rev "$$(scripts/frozen-commit.sh)" --release-type minor --only-explicit-features
semver: ## Check that plugins written for the frozen SDK still compile
	scripts/setup/cargo.sh semver-checks
	$(SEMVER_CHECKS) --package cluster-core --features serde
	$(SEMVER_CHECKS) --package cluster-sdk --features http,process,tls-lenient,watch

.PHONY: advisories
advisories: setup-deny ## Check dependencies for known vulnerabilities. Downloads the advisory database
	$(CARGO) deny check advisories

.PHONY: dist
dist: setup-dist ## Add the release packages of one platform to dist/. Options: ARCH (x86_64 or aarch64), PROFILE, PLUGINS
	release/dist.sh

.PHONY: dist-check
dist-check: setup-dist ## Check that two builds of the release packages are identical
	release/dist-check.sh

.PHONY: test-dist
test-dist: setup-tests ## Test the packages of both architectures in dist/. Needs root or sudo, and micromamba
	scripts/setup/tests.sh dist
	scripts/setup/tests.sh real
	scripts/test.sh test-dist-files test-dist-elixir test-dist-crates

.PHONY: test-dist-files
test-dist-files:
	lintian --fail-on error dist/*.deb
	release/dist-test.sh

.PHONY: test-dist-elixir
test-dist-elixir:
	mkdir -p "$(TARGET)/dist-test"
	tar --extract --strip-components=1 --directory "$(TARGET)/dist-test" --file dist/cluster-host-bundle-*-$$(uname -m)-linux.tar.gz
	scripts/elixir-package.sh "$(TARGET)/dist-test/elixir" "$(TARGET)/dist-test/cluster-host"
	$(call mix-test,$(TARGET)/dist-test/elixir) --exclude dynamic

.PHONY: test-dist-crates
test-dist-crates:
	release/check-crates.py

.PHONY: setup-dist
setup-dist: ## Install the tools of `make dist`. On Linux, it needs Debian or Ubuntu, and root or sudo
	scripts/setup/cargo.sh auditable cyclonedx
ifeq ($(shell uname),Linux)
	scripts/setup/cargo.sh deb
	scripts/setup/tests.sh linker
	scripts/setup/cross.sh
endif

BENCH_DETECTOR = python3 -B benches/failure_detection --program "$(PROGRAM)" --bundle "$(PROGRAM)-bundle" $(BENCH_OPTIONS)

.PHONY: bench
bench: plugins setup-bench ## Run the benchmarks, each with a comparison in the same run
	missed=; $(BENCH_DETECTOR) || missed=" benches/failure_detection"; \
	$(MAKE) bench-proxies || missed="$$missed bench-proxies"; \
	for bench in benches/src/bin/*.rs; do \
	    $(CARGO) run --quiet --profile bench --package benches --bin "$$(basename "$$bench" .rs)" || \
	        missed="$$missed $$bench"; \
	done; test -z "$$missed" || { echo "goals missed in:$$missed"; exit 1; }

.PHONY: bench-detector
bench-detector: plugins setup-bench ## Measure the failure detector next to Serf. Options: BENCH_OPTIONS, such as --help
	$(BENCH_DETECTOR)

.PHONY: bench-proxies
bench-proxies: plugins setup-bench ## Measure crashes and dead machines behind HAProxy, next to Consul. Needs micromamba
	scripts/setup/tests.sh real
	source scripts/tools.sh; PATH=$(REAL_SERVERS):$$PATH python3 -B benches/failure_detection/proxies.py --program "$(PROGRAM)"

.PHONY: setup-bench
setup-bench:
	scripts/setup/tests.sh bench

.PHONY: clean
clean: ## Remove all build results
	$(CARGO) clean
	find plugins -name '*.$(SO)' -delete

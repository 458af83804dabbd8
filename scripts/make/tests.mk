# Sets of tests. `make test` runs the Rust tests without #[ignore], and the smoke tests. The name of a test with #[ignore]
# decides its set: see "Choose a set for a new test" in CONTRIBUTING.md.

# Most tests wait for processes and networks, so more tests than cores run at the same time.
export RUST_TEST_THREADS ?= $(shell expr 5 \* $$(getconf _NPROCESSORS_ONLN))
# Seed of random tests. It is fixed, so that each run has the same result. `make soak` uses a new seed.
export PROPTEST_RNG_SEED ?= 1
# By default, idle threads of Erlang spin. On a busy machine, a node then needs ten times as long to start.
export ERL_AFLAGS ?= +S 1:1 +sbwt none +sbwtdcpu none +sbwtdio none

REAL_SERVERS := $(subst $() ,:,$(patsubst %,$(abspath $(TARGET))/real/%/bin,servers kubectl postgres nginx caddy python))
REAL_BEAM := $(abspath $(TARGET))/real/beam/bin
BUNDLE := $(TARGET)/debug/cluster-host-bundle
# $(LAB).SUITE runs one of the suites that tests/lab/__init__.py lists.
LAB := python3 -B -m tests.lab
# NEED... -- COMMAND...: runs a command that needs tools. If a tool is missing, WITH fails, and IF_POSSIBLE skips the command.
WITH := scripts/with-tools.sh
IF_POSSIBLE := $(WITH) $(if $(filter 1,$(STRICT)),,--or-skip)
# Runs Rust tests. The arguments of libtest follow.
RUST_TESTS = $(CARGO) $(if $(shell command -v cargo-nextest),nextest run --test-threads $(RUST_TEST_THREADS),test --tests) --no-fail-fast --

# Builds the tests, and the programs, plugins and examples that they run. With `--package`, many dependencies would have
# other features, and Cargo would compile them again.
.PHONY: debug
debug:
	$(CARGO) test --no-run

# nextest reads every crate's manifest, and can't download any once it's in a namespace.
.PHONY: fetch
fetch:
	$(CARGO) fetch --locked --quiet

.PHONY: setup-tests
setup-tests: ## Unpack the missing tools of `make test` below target/
	scripts/setup/tests.sh

.PHONY: setup-test-all
setup-test-all: setup-tests ## Install the Debian packages that `make test-all` needs
	scripts/setup/tests.sh all

.PHONY: setup-real
setup-real: fetch setup-tests
	scripts/setup/tests.sh real

# Steps of `make test`.

.PHONY: test-unmarked
test-unmarked: debug
	$(RUST_TESTS)

.PHONY: test-demo
test-demo: debug
	scripts/demo.sh "$(TARGET)/debug/cluster-host" "$(TARGET)/debug/deps"

.PHONY: test-smoke
test-smoke: smoke-dns smoke-erlang smoke-network smoke-elixir

.PHONY: smoke-dns smoke-erlang smoke-network smoke-elixir
smoke-dns: debug setup-tests
	$(IF_POSSIBLE) knotd -- $(RUST_TESTS) --ignored smoke_dns_
smoke-erlang: debug setup-tests
	$(IF_POSSIBLE) erlang -- $(RUST_TESTS) --ignored smoke_erlang_
smoke-network: debug setup-tests
	$(IF_POSSIBLE) namespaces ip nft -- $(RUST_TESTS) --ignored smoke_network_
smoke-elixir: debug setup-tests
	$(IF_POSSIBLE) namespaces ip erlang elixir -- scripts/elixir-tests.sh "$(TARGET)/elixir" "$(BUNDLE)" test/cluster_host_test.exs

# `make test-real` has the other tests of the Elixir package.
.PHONY: test-long
test-long: MIX_TEST_OPTIONS = --only rebar3
test-long: setup-test-all test-marked test-doc test-elixir elixir-format test-networks publishable test-as-root ## Run variations, long waits, and tests that need servers or a browser

.PHONY: test-marked
test-marked: RUST_TEST_THREADS = 6
test-marked: debug
	$(WITH) namespaces c++ curl elixir erlang ip jq knotd make nft openssl python3 -- $(RUST_TESTS) --ignored long_

.PHONY: test-as-root
test-as-root: debug
	$(IF_POSSIBLE) namespaces root net_admin -- $(RUST_TESTS) --ignored as_root_

.PHONY: test-doc
test-doc:
	$(CARGO) test --doc --no-fail-fast --quiet

.PHONY: test-elixir
test-elixir: debug ## Test the package for Elixir and Erlang, with the OTP on the PATH. Options: MIX_TEST_OPTIONS
	$(WITH) namespaces ip erlang elixir python3 -- scripts/elixir-tests.sh "$(TARGET)/elixir" "$(BUNDLE)" $(MIX_TEST_OPTIONS)

# Each version of Elixir formats code in its own way, so this is not a part of `make lint`.
.PHONY: elixir-format
elixir-format:
	$(WITH) erlang elixir -- env --chdir elixir mix format --check-formatted

.PHONY: test-networks
test-networks: debug ## Test the failure detector and gossip under faults of real networks. Options: CASES
	$(WITH) namespaces ip nft python3 faketime -- $(LAB).detector --test \
	    --program "$(TARGET)/debug/cluster-host" --plugins "$(TARGET)/debug/deps" $(if $(CASES),--cases $(CASES))

# The plugin has its own Cargo workspace, so the other checks do not include it.
EC2_TARGET := $(abspath $(TARGET))/ec2

.PHONY: ec2-build
ec2-build:
	cd plugins/strategy-ec2; \
	$(CARGO) fmt --check; \
	$(CARGO) clippy --locked --target-dir "$(EC2_TARGET)" --all-targets -- --deny warnings; \
	$(CARGO) test --locked --target-dir "$(EC2_TARGET)" --no-run

.PHONY: ec2
ec2: ec2-build debug setup-deny ## Check the plugin strategy-ec2. The server moto simulates Amazon
	source scripts/tools.sh; \
	export MOTO_SERVER CLUSTER_HOST CARGO_TARGET_DIR; \
	MOTO_SERVER=$$(scripts/setup/moto.sh); \
	CLUSTER_HOST=$$(realpath "$(TARGET)/debug/cluster-host"); \
	CARGO_TARGET_DIR="$(EC2_TARGET)"; \
	cd plugins/strategy-ec2; \
	$(CARGO) test --locked; \
	export AWS_ACCESS_KEY_ID=a AWS_SECRET_ACCESS_KEY=a AWS_EC2_METADATA_DISABLED=true; \
	plugin=$$CARGO_TARGET_DIR/debug/deps/libstrategy_ec2.so; \
	options="name = 'a@{ip}', regions = ['eu-west-1'], endpoint = 'http://127.0.0.1:1'"; \
	"$$CLUSTER_HOST" plugins test "$$plugin" ec2 --config "{ $$options, auto_scaling_groups = ['a'] }"; \
	"$$CLUSTER_HOST" plugins test "$$plugin" ecs --config "{ $$options, cluster = 'a', service = 'a' }"; \
	$(CARGO) deny check --allow license-not-encountered bans licenses sources

.PHONY: test-real
test-real: test-servers test-recipes test-stable-names test-library test-elixir-real test-netsplits test-failover test-pods test-machines test-docker test-plugin-release ec2 workflows ## Run tests with real Kubernetes, Nomad, Consul, proxies and OTP 29. Needs micromamba

# The servers run in namespaces, where they reach no network, and end with the tests.
.PHONY: test-servers
test-servers: RUST_TEST_THREADS = 4
test-servers: debug setup-real ## Test against real Kubernetes, etcd and PostgreSQL. Needs micromamba
	PATH=$(REAL_SERVERS):$$PATH $(WITH) namespaces ip -- scripts/isolated.sh $(RUST_TESTS) --ignored real_
	$(WITH) namespaces ip nft python3 -- $(LAB).fixed_servers \
	    --program "$(TARGET)/debug/cluster-host" --plugins "$(TARGET)/debug/deps"

.PHONY: test-recipes
test-recipes: RUST_TEST_THREADS = 4
test-recipes: debug setup-real ## Run the guides' recipes for proxies, Consul, Nomad and PostgreSQL. Needs micromamba
	PATH=$(REAL_SERVERS):$$PATH $(WITH) namespaces ip -- scripts/isolated.sh $(RUST_TESTS) --ignored recipes::

# This compiles the SDK for x86-64 and ARM, which takes minutes, so `.ci/run` leaves it out.
.PHONY: test-plugin-release
test-plugin-release: debug fetch setup-tests ## Release a new plugin, and upgrade a running cluster with it. Needs micromamba or rustup
	scripts/setup/cross.sh
	$(WITH) namespaces ip -- scripts/isolated.sh $(RUST_TESTS) --ignored authoring::release::

.PHONY: test-stable-names
test-stable-names: debug setup-real ## Run etcd and NATS with the guide's stable names. Needs micromamba. Options: STABLE_NAMES, such as --help
	PATH=$(REAL_SERVERS):$$PATH $(WITH) namespaces ip nft python3 -- scripts/isolated.sh $(LAB).stable_names \
	    --program "$(TARGET)/debug/cluster-host" $(STABLE_NAMES)

# These programs have their own Cargo workspace, so the other checks do not include them.
.PHONY: library-build
library-build:
	$(CARGO) build --manifest-path examples/Cargo.toml --target-dir "$(TARGET)/library"

.PHONY: test-library
test-library: library-build setup-tests ## Take the Rust library's examples through restarts and dead machines
	cd examples && $(CARGO) fmt --check
	$(WITH) namespaces ip nft python3 -- $(LAB).library cache --programs "$(TARGET)/library/debug"
	$(WITH) namespaces ip nft python3 -- $(LAB).library ractor --programs "$(TARGET)/library/debug"

.PHONY: test-elixir-real
test-elixir-real: export MIX_COMPILE_OPTIONS = --warnings-as-errors
test-elixir-real: debug setup-real
	PATH=$(REAL_BEAM):$(REAL_SERVERS):$$PATH $(WITH) namespaces ip -- \
	    scripts/elixir-tests.sh "$(TARGET)/real/elixir" "$(BUNDLE)" --include real

# The first run takes minutes, so `.ci/run` leaves it out.
.PHONY: dialyzer
dialyzer: setup-real ## Check the types of the package for Elixir and Erlang, on OTP 29. Needs micromamba
	PATH=$(REAL_BEAM):$$PATH scripts/elixir-dialyzer.sh "$(TARGET)/real/dialyzer"

.PHONY: test-deploys
test-deploys: ## Run long series of joins and rolling deploys with singletons and a hash ring, each next to a control
	$(MAKE) test-elixir MIX_TEST_OPTIONS="--only deploys"

.PHONY: test-netsplits
test-netsplits: NETSPLITS ?= --runs 1 --variants tcp tls delay dns custom
test-netsplits: debug setup-real ## Test `disconnect_after` on OTP 29. Needs micromamba. Options: NETSPLITS, such as --help
	PATH=$(REAL_BEAM):$(REAL_SERVERS):$$PATH $(WITH) namespaces ip nft python3 openssl -- $(LAB).netsplits $(NETSPLITS)

.PHONY: test-failover
test-failover: debug setup-real ## Compare Erlang's failover with libcluster's rule when a source drops a node. Needs micromamba. Options: FAILOVER, such as --help
	PATH=$(REAL_BEAM):$(REAL_SERVERS):$$PATH $(WITH) namespaces ip nft python3 openssl -- $(LAB).failover $(FAILOVER)

.PHONY: test-machines
test-machines: debug setup-tests ## Follow the guides on three machines with a real systemd. Needs root, and Debian 12
	scripts/setup/tests.sh machines
	$(WITH) root ip python3 -- $(LAB).machines --program "$(TARGET)/debug/cluster-host" --plugins "$(TARGET)/debug/deps" \
	    --packages "$(TARGET)/machines"

.PHONY: test-docker
test-docker: debug setup-tests ## Run the Compose example on Docker and Swarm. Needs root, Debian 12 and micromamba. Options: CASES
	scripts/setup/tests.sh docker
	$(WITH) root ip python3 -- $(LAB).docker --program "$(TARGET)/debug/cluster-host" --tools "$(TARGET)/real" $(CASES)

.PHONY: test-pods
test-pods: debug setup-real ## Run deploy/kubernetes on a real control plane. Needs micromamba. Options: SCENARIOS, such as --help
	PATH=$(REAL_BEAM):$(REAL_SERVERS):$$PATH $(WITH) namespaces ip nft python3 openssl -- scripts/isolated.sh $(LAB).pods \
	    --program "$(TARGET)/debug/cluster-host" --plugins "$(TARGET)/debug/deps" --bundle "$(BUNDLE)" \
	    --directory "$(TARGET)/pods" $(SCENARIOS)

# Commit of the last release. Until 0.1 is published, it is the last commit that changed the formats of 0.1.
UPGRADE_FROM ?= 70f723af56890ce0b7326342b3fe8e6fcaf33441
UPGRADE := $(TARGET)/upgrade

.PHONY: test-upgrade
test-upgrade: debug setup-real ## Roll clusters from the last release to this code, and back. Needs micromamba. Options: UPGRADE_FROM, SETUPS
	@git cat-file -e '$(UPGRADE_FROM)^{commit}' || { echo "error: UPGRADE_FROM=$(UPGRADE_FROM) is missing here; use a complete clone" >&2; exit 1; }
	mkdir -p "$(UPGRADE)/source"
	GIT_INDEX_FILE="$(abspath $(UPGRADE))/source/.index" git --work-tree "$(UPGRADE)/source" read-tree --reset -u '$(UPGRADE_FROM)'
	$(CARGO) build --locked --manifest-path "$(UPGRADE)/source/Cargo.toml" --target-dir "$(UPGRADE)/build" \
	    --package cluster-host --package cluster-host-bundle
	$(WITH) erlang elixir -- tests/lab/upgrade/install.sh "$(UPGRADE)/source" "$(UPGRADE)/build/debug" "$(UPGRADE)/old"
	$(WITH) erlang elixir -- tests/lab/upgrade/install.sh . "$(TARGET)/debug" "$(UPGRADE)/new"
	$(WITH) namespaces ip nft python3 erlang -- $(LAB).upgrade "$(UPGRADE)" $(if $(SETUPS),--setups $(SETUPS))

# Cargo gives dependencies other features for each crate, so this compiles for a long time.
.PHONY: test-each-crate
test-each-crate: ## Run `cargo test --package` for each crate on its own
	for crate in libcluster cluster-{core,client,sdk,detector,loader,host,host-bundle} strategy-{basic,dns,epmd,gossip,k8s,postgres}; do \
	    $(CARGO) test --quiet --package "$$crate"; \
	done

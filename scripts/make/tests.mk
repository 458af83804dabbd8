# Sets of tests. `make test` runs the Rust tests without #[ignore], and the smoke tests. The name of a test with #[ignore]
# decides its set: see "Choose a set for a new test" in CONTRIBUTING.md.

# Most tests wait for processes and networks, so more tests than cores run at the same time.
export RUST_TEST_THREADS ?= $(shell expr 5 \* $$(getconf _NPROCESSORS_ONLN))
# Seed of random tests. It is fixed, so that each run has the same result. `make soak` uses a new seed.
export PROPTEST_RNG_SEED ?= 1
# By default, idle threads of Erlang spin. On a busy machine, a node then needs ten times as long to start.
export ERL_AFLAGS ?= +S 1:1 +sbwt none +sbwtdcpu none +sbwtdio none

REAL_SERVERS := $(subst $() ,:,$(patsubst %,"$$TARGET_ROOT"/real/%/bin,servers kubectl postgres nginx caddy python))
REAL_BEAM := "$$TARGET_ROOT"/real/beam/bin
DEBUG_BUNDLE := $(TARGET)/debug/cluster-host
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

# Unpacks the missing tools of `make test` below target/.
.PHONY: setup-tests
setup-tests:
	scripts/setup/tests.sh

# Installs the Debian packages that `make test-long` needs.
.PHONY: setup-test-all
setup-test-all: setup-tests
	scripts/setup/tests.sh all

# Installs the servers from conda-forge below target/.
.PHONY: setup-real
setup-real: fetch setup-tests
	scripts/setup/tests.sh real

# Steps of `make test`.

.PHONY: test-unmarked
test-unmarked: debug
	$(RUST_TESTS)

.PHONY: test-demo
test-demo: debug
	scripts/demo.sh "$(TARGET)/debug/cluster-host-bare" "$(TARGET)/debug/deps"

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
	$(IF_POSSIBLE) namespaces ip erlang elixir -- scripts/elixir-tests.sh "$(TARGET)/elixir" "$(DEBUG_BUNDLE)" test/cluster_host_test.exs

# `make test-real` has the other tests of the Elixir package.
.PHONY: test-long
test-long: MIX_TEST_OPTIONS = --only rebar3
test-long: setup-test-all test-marked test-doc test-elixir elixir-format lab-networks publishable test-as-root ## Run variations, long waits, and the guides' commands. Needs root or sudo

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
	$(WITH) namespaces ip erlang elixir python3 -- scripts/elixir-tests.sh "$(TARGET)/elixir" "$(DEBUG_BUNDLE)" $(MIX_TEST_OPTIONS)

# Each version of Elixir formats code in its own way, so this is not a part of `make lint`.
.PHONY: elixir-format
elixir-format:
	$(WITH) erlang elixir -- env --chdir elixir mix format --check-formatted

# `make test-real PARTS=NAME` runs the rule real-NAME. The default is all of them.
REAL_PARTS := servers recipes elixir dialyzer plugin-release ec2 labs

.PHONY: test-real
test-real: $(addprefix real-,$(or $(PARTS),$(REAL_PARTS))) ## Test against real Kubernetes, Consul, proxies, OTP 29 and more. Needs micromamba. Options: PARTS

real-%:
	@echo "error: there is no part named '$*'; set PARTS to some of these: $(REAL_PARTS)" >&2; exit 2

# Kubernetes, etcd and PostgreSQL run in namespaces, where they reach no network, and end with the tests.
.PHONY: real-servers
real-servers: RUST_TEST_THREADS = 4
real-servers: debug setup-real lab-fixed-servers
	PATH=$(REAL_SERVERS):$$PATH $(WITH) namespaces ip -- scripts/isolated.sh $(RUST_TESTS) --ignored real_

# The guides' recipes for proxies, Consul, Nomad and PostgreSQL.
.PHONY: real-recipes
real-recipes: RUST_TEST_THREADS = 4
real-recipes: debug setup-real
	PATH=$(REAL_SERVERS):$$PATH $(WITH) namespaces ip -- scripts/isolated.sh $(RUST_TESTS) --ignored recipes::

# The Elixir package on OTP 29.
.PHONY: real-elixir
real-elixir: export MIX_COMPILE_OPTIONS = --warnings-as-errors
real-elixir: debug setup-real
	PATH=$(REAL_BEAM):$(REAL_SERVERS):$$PATH $(WITH) namespaces ip -- \
	    scripts/elixir-tests.sh "$(TARGET)/real/elixir" "$(DEBUG_BUNDLE)" --include real

.PHONY: real-dialyzer
real-dialyzer: setup-real
	PATH=$(REAL_BEAM):$$PATH scripts/elixir-dialyzer.sh "$(TARGET)/real/dialyzer"

# Builds a new plugin's release for x86-64 and ARM, and upgrades a running cluster with it.
.PHONY: real-plugin-release
real-plugin-release: debug fetch setup-tests
	scripts/setup/cross.sh
	$(WITH) namespaces ip -- scripts/isolated.sh $(RUST_TESTS) --ignored authoring::release::

# The plugin has its own Cargo workspace, so the other checks do not include it. The server moto simulates AWS.
EC2_TARGET := $$TARGET_ROOT/ec2

.PHONY: real-ec2
real-ec2: ec2-build debug setup-deny
	source scripts/tools.sh; \
	export MOTO_SERVER CLUSTER_HOST CARGO_TARGET_DIR; \
	MOTO_SERVER=$$(scripts/setup/moto.sh); \
	CLUSTER_HOST=$$(realpath "$(TARGET)/debug/cluster-host-bare"); \
	CARGO_TARGET_DIR="$(EC2_TARGET)"; \
	cd plugins/strategy-ec2; \
	$(CARGO) test --locked -- --include-ignored; \
	export AWS_ACCESS_KEY_ID=a AWS_SECRET_ACCESS_KEY=a AWS_EC2_METADATA_DISABLED=true; \
	plugin=$$CARGO_TARGET_DIR/debug/deps/libstrategy_ec2.so; \
	options="name = 'a@{ip}', regions = ['eu-west-1'], endpoint = 'http://127.0.0.1:1'"; \
	"$$CLUSTER_HOST" plugins test "$$plugin" ec2 --config "{ $$options, auto_scaling_groups = ['a'] }"; \
	"$$CLUSTER_HOST" plugins test "$$plugin" ecs --config "{ $$options, cluster = 'a', service = 'a' }"; \
	$(CARGO) deny check --allow license-not-encountered bans licenses sources

.PHONY: ec2-build
ec2-build:
	cd plugins/strategy-ec2; \
	$(CARGO) fmt --check; \
	$(CARGO) clippy --locked --target-dir "$(EC2_TARGET)" --all-targets -- --deny warnings; \
	$(CARGO) test --locked --target-dir "$(EC2_TARGET)" --no-run

.PHONY: real-labs
real-labs: lab-stable-names lab-library lab-languages lab-netsplits lab-failover lab-pods lab-machines lab-docker

# Cargo gives dependencies other features for each crate, so this compiles for a long time, and only runs at night.
.PHONY: test-each-crate
test-each-crate:
	for crate in libcluster cluster-{core,client,sdk,detector,engine,erlang,loader,host,host-bare} strategy-{basic,dns,epmd,gossip,k8s,postgres}; do \
	    $(CARGO) test --quiet --package "$$crate"; \
	done

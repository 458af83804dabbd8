# `make test`, `make test-long` and `make sim`, and what the other suites share with them.

# Most tests wait for processes and networks, so more tests than cores run at the same time.
export RUST_TEST_THREADS ?= $(shell expr 5 \* $$(getconf _NPROCESSORS_ONLN))
# Seed of random tests. It is fixed, so that each run has the same result. The suite `soak` uses a new seed.
export PROPTEST_RNG_SEED ?= 1
# By default, idle threads of Erlang spin. On a busy machine, a node then needs ten times as long to start.
export ERL_AFLAGS ?= +S 1:1 +sbwt none +sbwtdcpu none +sbwtdio none
# The machine that runs the tests may be held, which would take their Elixir and Rust nodes out of rotation.
export CLUSTER_HOST_HOLD_FILE :=

REAL_SERVERS := $(subst $() ,:,$(patsubst %,"$$TARGET_ROOT"/real/%/bin,servers kubectl postgres nginx caddy python))
REAL_BEAM := "$$TARGET_ROOT"/real/beam/bin
DEBUG_BUNDLE := $(TARGET)/debug/cluster-host
# NEED... -- COMMAND...: runs a command that needs tools. If a tool is missing, WITH fails, and IF_POSSIBLE skips the command.
WITH := scripts/with-tools.sh
IF_POSSIBLE := $(WITH) $(if $(filter 1,$(STRICT)),,--or-skip)
# Runs Rust tests. The arguments of libtest follow.
RUST_TESTS = $(CARGO) $(if $(shell command -v cargo-nextest),nextest run --test-threads $$RUST_TEST_THREADS,test --tests) --no-fail-fast --
# Runs the tests of the Elixir package with the OTP on the PATH. The arguments of `mix test` follow.
ELIXIR_TESTS := scripts/elixir-tests.sh "$(TARGET)/elixir" "$(DEBUG_BUNDLE)"

# `make test-long` runs every ignored Rust test, unless its name contains one of these. Each is a filter in another rule.
# `make sim` only looks in tests/simulation, so keep `sim_` out of the names of other tests.
CLAIMED := smoke_dns_ smoke_erlang_ smoke_network_ as_root_ sim_ real_ soak_ recipes:: reliability:: memcheck:: wine:: authoring::release::

.PHONY: test
test:: ## Run the quick tests. Do this before each commit
ifeq ($(IS_MAC),)
test:: debug
	$(RUST_TESTS)
test:: debug
	scripts/demo.sh "$(TARGET)/debug/cluster-host-bare" "$(TARGET)/debug/deps"
test:: debug setup-tests
	$(IF_POSSIBLE) knotd -- $(RUST_TESTS) --ignored smoke_dns_
test:: debug setup-tests
	$(IF_POSSIBLE) erlang -- $(RUST_TESTS) --ignored smoke_erlang_
test:: debug setup-tests
	$(IF_POSSIBLE) namespaces ip nft -- $(RUST_TESTS) --ignored smoke_network_
test:: debug setup-tests
	$(IF_POSSIBLE) namespaces ip erlang elixir -- $(ELIXIR_TESTS) test/cluster_host_test.exs
else
# These are the tests that don't need Linux.
test::
	$(CARGO) test --locked --no-fail-fast --test strategies --package cluster-host
	$(CARGO) test --locked --no-fail-fast --lib --test portable \
	    $(addprefix --package ,cluster-core cluster-client cluster-detector libcluster-engine cluster-loader cluster-types libcluster strategy-gossip portable-node)
test:: demo
endif

.PHONY: test-long
test-long:: setup-test-all debug ## Run the slow tests, and the guides' commands. Needs root or sudo
	export RUST_TEST_THREADS=6; \
	$(WITH) namespaces c++ curl elixir erlang ip jq knotd make nft openssl python3 -- $(RUST_TESTS) --ignored $(CLAIMED:%=--skip %)
test-long::
	$(CARGO) test --doc --no-fail-fast --quiet
test-long:: debug
	$(WITH) namespaces ip erlang elixir python3 -- $(ELIXIR_TESTS) --only rebar3
# Each version of Elixir formats code in its own way, so this is not a part of `make lint`.
test-long::
	$(WITH) erlang elixir -- env --chdir elixir mix format --check-formatted
test-long:: lab-networks
test-long::
	$(CARGO) publish --workspace --dry-run --no-verify --allow-dirty
test-long:: debug
	$(IF_POSSIBLE) namespaces root net_admin -- $(RUST_TESTS) --ignored as_root_

# Toolchains export a variable of this name, so only make's command line may set it.
SIZE :=

.PHONY: sim
sim: IS_LARGE = $(filter large,$(SIZE))
sim: export PROPTEST_CASES ?= $(if $(IS_LARGE),500,50)
sim: ## Simulate clusters under faults, in virtual time. SIZE=large adds those that need 13 GiB of memory
	$(if $(filter-out large,$(SIZE)),$(error there is no size '$(SIZE)'; use SIZE=large, or remove SIZE))
	$(CARGO) test --profile sim --package simulation --no-fail-fast \
	    $(if $(IS_LARGE),-- --include-ignored --show-output,--tests -- --ignored sim_ --skip sim_large_)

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

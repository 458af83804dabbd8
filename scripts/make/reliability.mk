# Long runs that search for faults. docs/reference/reliability.md has their results.

.PHONY: sim
sim: export PROPTEST_CASES ?= 500
sim: ## Simulate large clusters, and 500 clusters with random faults
	$(CARGO) test --profile sim --package simulation --no-fail-fast -- --include-ignored --show-output

.PHONY: sim-small
sim-small: export PROPTEST_CASES ?= 50
sim-small: ## Simulate small clusters for a long time, and 50 clusters with random faults
	$(CARGO) test --profile sim --package simulation --tests --no-fail-fast -- --ignored --skip sim_large_

.PHONY: fuzz
fuzz: ## Fuzz the decoders of external input. Options: FUZZ_SECONDS for each target, FUZZ_TARGETS
	scripts/setup/tests.sh fuzz
	scripts/fuzz.py

# The code for the fuzzers is hidden from other builds. Nothing is linked here, so libFuzzer needn't be compiled.
.PHONY: check-fuzz
check-fuzz: export CUSTOM_LIBFUZZER_PATH = /nonexistent/libfuzzer.a
check-fuzz: ## Check that the fuzz targets compile
	RUSTC_WORKSPACE_WRAPPER="$(CURDIR)/tests/fuzz/instrument.sh" $(CARGO) check --locked --package fuzz --features libfuzzer

# These tests start so many processes that they would distort the times that the others measure, so they run afterwards.
BUSY_FAULTS := reliability::restarts:: reliability::patroni::

.PHONY: faults
faults: debug-shipped setup-tests ## Run daemons under faults, and write the effects to target/reliability/faults/
	scripts/setup/tests.sh faults
	rm -rf "$(TARGET)/reliability/faults"
	$(WITH) namespaces ip nft knotd faketime -- $(RUST_TESTS) --ignored reliability:: $(addprefix --skip ,$(BUSY_FAULTS))
	$(MAKE) busy-faults

.PHONY: busy-faults
busy-faults: RUST_TEST_THREADS = 2
busy-faults:
	$(WITH) namespaces ip nft -- $(RUST_TESTS) --ignored $(BUSY_FAULTS)
	$(WITH) namespaces ip python3 -- python3 -B benches/failure_detection/load.py --test \
	    --program "$(TARGET)/debug/cluster-host" --plugins "$(TARGET)/debug/deps"

.PHONY: reliability
reliability: sim fuzz faults ## Run sim, fuzz and faults, and write their results to docs/reference/reliability.md
	scripts/reliability.py

.PHONY: soak
soak: export PROPTEST_RNG_SEED := $(shell echo $$SRANDOM)
soak: export PROPTEST_CASES ?= 5000
soak: debug setup-test-all ## Run random tests with a new seed and many cases, long loads, and all Elixir tests on the OTP of the PATH
	@echo "PROPTEST_RNG_SEED=$$PROPTEST_RNG_SEED"
	$(RUST_TESTS)
	$(CARGO) test --profile sim --package cluster-core --lib -- --ignored random::
	$(MAKE) soak-loads test-elixir
	PROPTEST_CASES=500 $(CARGO) test --profile sim --package simulation --tests -- --ignored random::

.PHONY: soak-loads
soak-loads: RUST_TEST_THREADS = 1
soak-loads:
	$(WITH) namespaces erlang ip nft -- $(RUST_TESTS) --ignored soak_

# Long runs that search for faults. docs/reference/reliability.md has their results.

.PHONY: sim
sim: export PROPTEST_CASES ?= 500
sim: ## Simulate large clusters, and 500 clusters with random faults
	$(CARGO) test --profile sim --package simulation --no-fail-fast -- --include-ignored --show-output

.PHONY: sim-small
sim-small: export PROPTEST_CASES ?= 50
sim-small: ## Simulate small clusters for a long time, and 50 clusters with random faults
	$(CARGO) test --profile sim --package simulation --tests --no-fail-fast -- --ignored sim_ --skip sim_large_

# Leaks aren't checked, because a plugin's library and tables are never freed, on purpose.
.PHONY: memcheck
memcheck: export VALGRIND_OPTS = --quiet --error-exitcode=99 --leak-check=no --fair-sched=yes
memcheck: debug setup-tests ## Run the ABI, the loader and a daemon that reloads a C plugin under Valgrind
	scripts/setup/tests.sh memcheck
	$(WITH) jq -- scripts/memcheck.sh
	$(RUST_TESTS) --ignored memcheck::

FUZZ_TARGETS ?= $(notdir $(wildcard tests/fuzz/corpus/*))
FUZZ_SECONDS ?= 20
# No fuzzer reaches our `unsafe` code, so a sanitizer would only slow them down. `make memcheck` covers that code.
FUZZ_OPTIONS := --fuzz-dir tests/fuzz --target-dir "$(TARGET)/fuzz" --features libfuzzer --sanitizer none --release
FUZZ_LOGS := $(TARGET)/reliability/fuzz

# Inputs that reach new code are saved in target/fuzz/corpus, and the next run continues with them. Those that fail are
# saved in tests/fuzz/artifacts; to repeat one, name its target and set FUZZ_INPUT to the file.
.PHONY: fuzz
fuzz: export CARGO_PROFILE_RELEASE_OPT_LEVEL = 1
fuzz: export CARGO_PROFILE_RELEASE_OVERFLOW_CHECKS = true
fuzz: export CARGO_PROFILE_RELEASE_STRIP = false
fuzz: ## Fuzz the decoders of external input. Options: FUZZ_TARGETS, FUZZ_SECONDS for each target, FUZZ_INPUT
	scripts/setup/tests.sh fuzz
	scripts/setup/cargo.sh fuzz
	$(CARGO) fuzz build $(FUZZ_OPTIONS)
	$(MAKE) --keep-going $(FUZZ_TARGETS:%=fuzz-%)

# The target `state` writes files for each input, which is faster in memory.
fuzz-%:
	@mkdir -p "$(TARGET)/fuzz/corpus/$*" "$(FUZZ_LOGS)"
	@export TMPDIR; TMPDIR=$$(mktemp -d /dev/shm/fuzz.XXXXXX); trap 'rm -r "$$TMPDIR"' EXIT; \
	$(CARGO) fuzz run $(FUZZ_OPTIONS) $* $(or $(FUZZ_INPUT),"$(TARGET)/fuzz/corpus/$*" tests/fuzz/corpus/$*) -- \
	    -max_total_time=$(FUZZ_SECONDS) -max_len=8192 -timeout=10 -print_final_stats=1 \
	    >"$(FUZZ_LOGS)/$*.log" 2>&1 || { tail -n 60 "$(FUZZ_LOGS)/$*.log"; exit 1; }
	@echo "$*: $$(grep -E '^(Done|Executed) ' "$(FUZZ_LOGS)/$*.log")"

# The code for the fuzzers is hidden from other builds. Nothing is linked here, so libFuzzer needn't be compiled.
.PHONY: check-fuzz
check-fuzz: export CUSTOM_LIBFUZZER_PATH = /nonexistent/libfuzzer.a
check-fuzz:
	RUSTFLAGS=--cfg=fuzzing $(CARGO) check --locked --target-dir "$(TARGET)/fuzz" --package fuzz --features libfuzzer

.PHONY: faults
faults: timed-faults busy-faults lab-load lab-state ## Run daemons under faults, and write the effects to target/reliability/faults/

.PHONY: setup-faults
setup-faults: setup-tests
	scripts/setup/tests.sh faults

.PHONY: timed-faults
timed-faults: debug setup-faults
	rm -rf "$(TARGET)/reliability/faults"
	$(WITH) namespaces ip nft knotd faketime -- $(RUST_TESTS) --ignored reliability:: --skip reliability::busy::

.PHONY: busy-faults
busy-faults: RUST_TEST_THREADS = 2
busy-faults: debug setup-faults
	$(WITH) namespaces ip nft -- $(RUST_TESTS) --ignored reliability::busy::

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

# Long runs that search for faults. docs/internals/reliability.md describes them.

.PHONY: lab-faults
lab-faults:: debug setup-tests #: Daemons under faults and restarts
	scripts/setup/tests.sh faults
	$(WITH) namespaces ip nft knotd faketime -- $(RUST_TESTS) --ignored reliability:: --skip reliability::busy::
lab-faults:: debug setup-tests
	export RUST_TEST_THREADS=2; $(WITH) namespaces ip nft -- $(RUST_TESTS) --ignored reliability::busy::
lab-faults:: lab-load lab-state

# Leaks aren't checked, because a plugin's library and tables are never freed, on purpose.
.PHONY: lab-memcheck
lab-memcheck: export VALGRIND_OPTS = --quiet --error-exitcode=99 --leak-check=no --fair-sched=yes
lab-memcheck: debug setup-tests #: The ABI, the loader and a daemon that reloads a C plugin, under Valgrind
	scripts/setup/tests.sh memcheck
	$(WITH) jq -- scripts/memcheck.sh
	$(RUST_TESTS) --ignored memcheck::

.PHONY: lab-soak
lab-soak: export PROPTEST_RNG_SEED := $(shell echo $$SRANDOM)
lab-soak: export PROPTEST_CASES ?= 5000
lab-soak: debug setup-test-all #: The random tests with a new seed and many cases, long loads, and the Elixir package
	@echo "PROPTEST_RNG_SEED=$$PROPTEST_RNG_SEED"
	$(RUST_TESTS)
	$(CARGO) test --profile sim --package cluster-core --lib -- --ignored random::
	export RUST_TEST_THREADS=1; $(WITH) namespaces erlang ip nft -- $(RUST_TESTS) --ignored soak_
	$(WITH) namespaces ip erlang elixir python3 -- $(ELIXIR_TESTS)
	PROPTEST_CASES=500 $(CARGO) test --profile sim --package simulation --tests -- --ignored random::

FUZZ_TARGETS ?= $(notdir $(wildcard tests/fuzz/corpus/*))
FUZZ_SECONDS ?= 20
# No fuzzer reaches our `unsafe` code, so a sanitizer would only slow them down. The suite `memcheck` covers that code.
FUZZ_OPTIONS := --fuzz-dir tests/fuzz --target-dir "$(TARGET)/fuzz" --features libfuzzer --sanitizer none --release
FUZZ_LOGS := $(TARGET)/fuzz/logs

# Inputs that reach new code are saved in target/fuzz/corpus, and the next run continues with them. Those that fail are
# saved in tests/fuzz/artifacts; to repeat one, name its target and set FUZZ_INPUT to the file.
.PHONY: fuzz
fuzz: export CARGO_PROFILE_RELEASE_OPT_LEVEL = 1
fuzz: export CARGO_PROFILE_RELEASE_OVERFLOW_CHECKS = true
fuzz: export CARGO_PROFILE_RELEASE_STRIP = false
fuzz: #+ Fuzz the decoders of external input. Options: FUZZ_TARGETS, FUZZ_SECONDS for each target, FUZZ_INPUT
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

# Benchmarks. docs/reference/benchmarks.md has their results.

BENCH_DETECTOR = python3 -B benches/failure_detection --program "$(PROGRAM)" --bundle "$(PROGRAM)-bundle" $(BENCH_OPTIONS)

bench bench-detector bench-proxies bench-endpoints: MORE_PACKAGES = cluster-host-bundle

.PHONY: bench
bench: plugins setup-bench ## Run the benchmarks, each with a comparison in the same run
	missed=; $(BENCH_DETECTOR) || missed=" benches/failure_detection"; \
	for target in bench-proxies bench-endpoints; do $(MAKE) $$target || missed="$$missed $$target"; done; \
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

.PHONY: bench-endpoints
bench-endpoints: plugins setup-bench setup-real ## Count failed requests next to fixed servers, and measure a tonic client. Needs micromamba
	$(CARGO) build --manifest-path examples/tonic/Cargo.toml --target-dir "$(TARGET)/tonic"
	$(WITH) ip nft -- python3 -B benches/failure_detection/fixed_servers.py --program "$(PROGRAM)" --tonic "$(TARGET)/tonic/debug/tonic-example"

.PHONY: setup-bench
setup-bench:
	scripts/setup/tests.sh bench

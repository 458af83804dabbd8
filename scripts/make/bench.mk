# Benchmarks. benches/README.md says how to run them, and where their results are.

.PHONY: bench
bench: plugins library-build setup-bench setup-real ## Run the benchmarks, and write their pages. Needs micromamba. Options: BENCHMARKS, such as proxies
	$(if $(filter-out release,$(PROFILE)),$(error make bench measures only the profile release; remove PROFILE))
	$(BUILD_BUNDLE)
	$(CARGO) build --locked --release --package benches
	PATH=$(REAL_SERVERS):$$PATH $(WITH) namespaces ip nft python3 openssl erlang elixir -- scripts/benchmarks.py $(BENCHMARKS)

# Debian's Go libraries are in /usr/share/gocode, so this downloads no modules.
.PHONY: setup-bench
setup-bench:
	scripts/setup/tests.sh bench
	GO111MODULE=off GOPATH=/usr/share/gocode go build -o "$(TARGET)/bench/memberlist" benches/memberlist/main.go

# The suites of `make lab` that run the Rust and Elixir tests with other people's servers and tools.

# Kubernetes, etcd and PostgreSQL run in namespaces, where they reach no network, and end with the tests.
.PHONY: lab-servers
lab-servers: RUST_TEST_THREADS = 4
lab-servers: debug setup-real lab-fixed-servers #: The strategies with real Kubernetes, etcd and PostgreSQL. Needs micromamba
	PATH=$(REAL_SERVERS):$$PATH $(WITH) namespaces ip -- scripts/isolated.sh $(RUST_TESTS) --ignored real_

.PHONY: lab-recipes
lab-recipes: RUST_TEST_THREADS = 4
lab-recipes: debug setup-real #: The guides' recipes for proxies, Consul, Nomad and PostgreSQL. Needs micromamba
	PATH=$(REAL_SERVERS):$$PATH $(WITH) namespaces ip -- scripts/isolated.sh $(RUST_TESTS) --ignored recipes::

.PHONY: lab-newest-otp
lab-newest-otp: export MIX_COMPILE_OPTIONS = --warnings-as-errors
lab-newest-otp: debug setup-real #: The Elixir package on OTP 29, also with Gleam and PostgreSQL. Needs micromamba
	PATH=$(REAL_BEAM):$(REAL_SERVERS):$$PATH $(WITH) namespaces ip -- \
	    scripts/elixir-tests.sh "$(TARGET)/real/elixir" "$(DEBUG_BUNDLE)" --include real

.PHONY: lab-dialyzer
lab-dialyzer: setup-real #: Dialyzer on the Elixir package. Needs micromamba
	PATH=$(REAL_BEAM):$$PATH scripts/elixir-dialyzer.sh "$(TARGET)/real/dialyzer"

.PHONY: lab-plugin-release
lab-plugin-release: debug fetch setup-tests #: A new plugin's release for x86-64 and ARM, which upgrades a running cluster
	scripts/setup/cross.sh
	$(WITH) namespaces ip -- scripts/isolated.sh $(RUST_TESTS) --ignored authoring::release::

.PHONY: lab-elixir
lab-elixir: debug #: The Elixir package, with the OTP on the PATH. OPTIONS go to `mix test`
	$(WITH) namespaces ip erlang elixir python3 -- $(ELIXIR_TESTS) $(OPTIONS)

# The plugin has its own Cargo workspace, so the other checks do not include it.
EC2_TARGET := $$TARGET_ROOT/ec2

.PHONY: lab-ec2
lab-ec2: debug #: strategy-ec2, with the AWS simulator moto
	cd plugins/strategy-ec2; \
	$(CARGO) fmt --check; \
	$(CARGO) clippy --locked --target-dir "$(EC2_TARGET)" --all-targets -- --deny warnings; \
	$(CARGO) test --locked --target-dir "$(EC2_TARGET)" --no-run
	scripts/setup/cargo.sh deny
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

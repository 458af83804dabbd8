# Checks that run no test, and generated files.

.PHONY: lint-all
lint-all: workflows python-style javascript-style docs lint check-fuzz ## Run lint and docs, and check the workflows, Python, JavaScript and fuzz targets. Needs micromamba

.PHONY: fmt
fmt:
	$(CARGO) fmt --all --check

# Versions of efmt differ in their style, so this installs its own. EFMT=--write fixes the format.
.PHONY: erlang-format
erlang-format: EFMT ?= --check --check-line-length 120
erlang-format:
	CARGO_PROFILE_DEV_DEBUG=false $(CARGO) install efmt@0.21.1 --locked --debug --quiet --root "$(TARGET)/efmt"
	"$(TARGET)/efmt/bin/efmt" $(EFMT) elixir/src/* elixir/install.escript elixir/rebar.config rebar.config

.PHONY: clippy
clippy:
	$(CARGO) clippy --workspace --all-targets -- --deny warnings
	$(CARGO) clippy --package cluster-host --lib --no-default-features -- --deny warnings
	$(CARGO) clippy --package cluster-client --package cluster-sdk --package libcluster --no-default-features -- --deny warnings

.PHONY: doc
doc:
	RUSTDOCFLAGS=--deny=warnings $(CARGO) doc --no-deps

.PHONY: setup-deny
setup-deny:
	scripts/setup/cargo.sh deny

.PHONY: deny
deny: setup-deny
	$(CARGO) deny check bans licenses sources

# This downloads the advisory database, so its result changes without a commit. It has its own workflow.
.PHONY: advisories
advisories: setup-deny
	$(CARGO) deny check advisories

# cargo-semver-checks doesn't follow re-exports across crates, so its baseline has today's split into an SDK and its types.
# The frozen plugin covers the API from before that. Move the baseline to each release.
.PHONY: semver
semver: SEMVER_CHECKS = $(CARGO) semver-checks --baseline-rev 1cf7222cc96b --release-type minor --only-explicit-features
semver: FROZEN = $(TARGET)/frozen
semver: ## Check that plugins written for the frozen SDK still compile. Needs the repository's history
	scripts/setup/cargo.sh semver-checks
	$(SEMVER_CHECKS) --package cluster-types --features schemars
	$(SEMVER_CHECKS) --package cluster-sdk --features http,process,testing,tls-lenient,watch
	mkdir -p "$(FROZEN)"
	tar --extract --file tests/frozen/rust-2.0.tar.gz --no-same-owner --directory "$(FROZEN)" Cargo.toml tests
	sed -i -e '/^members = /c members = ["tests/plugins/faulty"]' \
	    -e '/^cluster-sdk = /c cluster-sdk.path = "$(CURDIR)/crates/cluster-sdk"' "$(FROZEN)/Cargo.toml"
	sed -i 's/, features = \["host"\]//' "$(FROZEN)/tests/plugins/faulty/Cargo.toml"
	cp Cargo.lock "$(FROZEN)"
	$(CARGO) check --manifest-path "$(FROZEN)/Cargo.toml" --target-dir "$(TARGET)"

# Checks the code with the compiler of `rust-version`. Needs rustup.
.PHONY: oldest-rust
oldest-rust: RUST = $(shell sed -n 's/^rust-version = "\(.*\)"/\1/p' Cargo.toml)
oldest-rust:
	rustup toolchain install $(RUST) --profile minimal --no-self-update
	rustup run $(RUST) cargo check --locked --workspace --all-targets

# Without our lock file, a plugin gets the newest dependencies, so this result changes without a commit.
.PHONY: newest-dependencies
newest-dependencies: NEWEST = $(TARGET)/newest-dependencies
newest-dependencies: debug
	rm -rf "$(NEWEST)/plugin"
	"$(TARGET)/debug/cluster-host-bare" plugins new newest --sdk . --path "$(NEWEST)/plugin"
	rm "$(NEWEST)/plugin/Cargo.lock"
	RUSTFLAGS=--deny=warnings $(CARGO) check --manifest-path "$(NEWEST)/plugin/Cargo.toml" --target-dir "$(NEWEST)/build" \
	    --all-targets --features "$(addprefix cluster-sdk/,http process tls-lenient watch)"

# actionlint runs ShellCheck on the steps too.
.PHONY: workflows
workflows:
	scripts/setup/tests.sh workflows
	PATH=$$(realpath "$(TARGET)/real/workflows/bin"):$$PATH actionlint .github/workflows/*.yml cluster-host/templates/release.yml

.PHONY: python-style
python-style:
	scripts/setup/tests.sh ruff
	"$(TARGET)/real/ruff/bin/ruff" check --no-cache
	"$(TARGET)/real/ruff/bin/ruff" format --no-cache --diff

# The page's JSDoc comments use the API's types as `Api.Member` and so on, which come from the OpenAPI document.
.PHONY: javascript-style
javascript-style: JAVASCRIPT = "$$TARGET_ROOT"/real/javascript
javascript-style:
	scripts/setup/tests.sh javascript
	export PATH=$(JAVASCRIPT)/bin:$$PATH NODE_PATH=$(JAVASCRIPT)/lib/node_modules; \
	eslint --max-warnings 0 cluster-host/src/api/page; \
	types=$$(openapi-typescript cluster-host/src/api/openapi.json --root-types --root-types-no-schema-prefix); \
	echo "declare namespace Api { $$types }" >$(JAVASCRIPT)/api.d.ts; \
	tsc --checkJs --noEmit --strict --target es2023 --module es2022 $(JAVASCRIPT)/api.d.ts cluster-host/src/api/page/page.js

.PHONY: reference
reference: ## Generate configuration.md and cli.md in docs/reference/, and the OpenAPI document
	UPDATE_EXPECT=1 $(CARGO) test --lib --test e2e -- reference_is_up_to_date document_is_generated_from_the_types

.PHONY: docs
docs: ## Build the documentation site into target/site/, and check its links. Needs micromamba
	scripts/setup/tests.sh docs
	"$(TARGET)/real/docs/bin/mdbook" build --dest-dir "$$TARGET_ROOT/site"
	scripts/site/check_links.py "$(TARGET)/site"

# Checks that run no test, and generated files.

# Versions of efmt differ in their style, so we install our own.
INSTALL_EFMT := CARGO_PROFILE_DEV_DEBUG=false $(CARGO) install efmt@0.21.1 --locked --debug --quiet --root "$(TARGET)/efmt"
ERLANG_FILES := elixir/src/* elixir/install.escript elixir/rebar.config rebar.config
JAVASCRIPT := "$$TARGET_ROOT"/real/javascript

.PHONY: lint
lint:: ## Check the format and the style of all code, the licences and the docs. Do this before each commit
	$(CARGO) fmt --all --check
lint::
	$(INSTALL_EFMT)
	"$(TARGET)/efmt/bin/efmt" --check --check-line-length 120 $(ERLANG_FILES)
lint::
	$(CARGO) clippy --workspace --all-targets -- --deny warnings
	$(CARGO) clippy --package cluster-host --lib --no-default-features -- --deny warnings
	$(CARGO) clippy --package cluster-client --package cluster-sdk --package libcluster --no-default-features -- --deny warnings
lint::
	RUSTDOCFLAGS=--deny=warnings $(CARGO) doc --no-deps
lint::
	scripts/setup/cargo.sh deny
	$(CARGO) deny check bans licenses sources
lint:: check-fuzz
# The other checkers come from conda-forge, through a script that needs Linux.
ifeq ($(filter 1,$(STRICT))$(if $(IS_MAC),,$(shell command -v micromamba)),)
lint::
	@echo 'SKIPPED: checking the workflows, Python, JavaScript and the site needs Linux and micromamba' >&2
else
# actionlint runs ShellCheck on the steps too.
lint::
	scripts/setup/tests.sh workflows
	PATH=$$(realpath "$(TARGET)/real/workflows/bin"):$$PATH actionlint .github/workflows/*.yml cluster-host/templates/release.yml
lint::
	scripts/setup/tests.sh ruff
	"$(TARGET)/real/ruff/bin/ruff" check --no-cache
	"$(TARGET)/real/ruff/bin/ruff" format --no-cache --diff
# The page's JSDoc comments use the API's types as `Api.Member` and so on, which come from the OpenAPI document.
lint::
	scripts/setup/tests.sh javascript
	export PATH=$(JAVASCRIPT)/bin:$$PATH NODE_PATH=$(JAVASCRIPT)/lib/node_modules; \
	eslint --max-warnings 0 cluster-host/src/api/page; \
	types=$$(openapi-typescript cluster-host/src/api/openapi.json --root-types --root-types-no-schema-prefix); \
	echo "declare namespace Api { $$types }" >$(JAVASCRIPT)/api.d.ts; \
	tsc --checkJs --noEmit --strict --target es2023 --module es2022 $(JAVASCRIPT)/api.d.ts cluster-host/src/api/page/page.js
lint:: docs
endif

# The code for the fuzzers is hidden from other builds. Nothing is linked here, so libFuzzer needn't be compiled.
.PHONY: check-fuzz
check-fuzz: export CUSTOM_LIBFUZZER_PATH = /nonexistent/libfuzzer.a
check-fuzz:
	RUSTFLAGS=--cfg=fuzzing $(CARGO) check --locked --target-dir "$(TARGET)/fuzz" --package fuzz --features libfuzzer

.PHONY: format
format: #+ Format the Rust and Erlang code
	$(CARGO) fmt --all
	$(INSTALL_EFMT)
	"$(TARGET)/efmt/bin/efmt" --write $(ERLANG_FILES)

.PHONY: reference
reference: #+ Generate configuration.md and cli.md in docs/reference/, and the OpenAPI document
	UPDATE_EXPECT=1 $(CARGO) test --lib --test e2e -- reference_is_up_to_date document_is_generated_from_the_types

.PHONY: docs
docs: #+ Build the documentation site into target/site/, and check its links. Needs micromamba
	scripts/setup/tests.sh docs
	"$(TARGET)/real/docs/bin/mdbook" build --dest-dir "$$TARGET_ROOT/site"
	scripts/site/check_links.py "$(TARGET)/site"

# cargo-semver-checks compares with the last release. The frozen plugin covers the API from before the SDK's types had their
# own crate, because that tool doesn't follow re-exports across crates.
.PHONY: semver
semver: SEMVER_CHECKS = $(CARGO) semver-checks --baseline-rev $(LAST_RELEASE) --release-type minor --only-explicit-features
semver: FROZEN = $(TARGET)/frozen
semver: #+ Check that plugins written for the frozen SDK still compile. Needs the repository's history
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

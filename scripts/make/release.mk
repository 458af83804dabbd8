# Packages of a release, and their tests. "Releasing" in CONTRIBUTING.md has the steps.

.PHONY: dist
dist: setup-dist ## Add the release packages of one platform to dist/. Options: ARCH (x86_64 or aarch64), PROFILE, PLUGINS
	scripts/release/dist.sh

# Builds strategy-ec2 like a third party's plugin, into plugins/strategy-ec2/dist/.
.PHONY: dist-ec2
dist-ec2:
	scripts/setup/cross.sh
	build=$$(realpath "$(TARGET)"); cd plugins/strategy-ec2; \
	PATH=$$build/cross/bin:$$PATH CARGO_TARGET_DIR=$$build/dist-ec2 sh ../../cluster-host/templates/release.sh

# On Linux, this needs Debian or Ubuntu, and root or sudo.
.PHONY: setup-dist
setup-dist:
	scripts/setup/cargo.sh auditable cyclonedx
ifeq ($(shell uname),Linux)
	scripts/setup/cargo.sh deb
	scripts/setup/tests.sh linker
	scripts/setup/cross.sh
endif

.PHONY: dist-check
dist-check: setup-dist ## Check that two builds of the release packages are identical
	scripts/release/dist-check.sh

# Builds the package for Hex in dist/hex/, which downloads the archives of dist/SHA256SUMS. Needs Hex.
.PHONY: hex
hex:
	scripts/elixir-package.sh dist/hex --checksums dist/SHA256SUMS
	cd dist/hex; mix hex.build

# Builds the pages for HexDocs in dist/hex/doc/, and fails on a broken reference.
# Compiling the package would download its program, which the documentation doesn't need.
.PHONY: hex-docs
hex-docs: hex
	cd dist/hex; export MIX_ENV=docs CLUSTER_HOST_PLATFORM=none; mix deps.get; mix docs --warnings-as-errors

# Creates the package of each crate, in the order of publication, without compiling it.
.PHONY: publishable
publishable:
	$(CARGO) publish --workspace --dry-run --no-verify --allow-dirty

.PHONY: test-dist
test-dist: setup-test-dist test-dist-files test-dist-elixir test-dist-crates ## Test the packages in dist/. Needs root or sudo, and micromamba

.PHONY: setup-test-dist
setup-test-dist: setup-real
	scripts/setup/tests.sh dist

.PHONY: test-dist-files
test-dist-files:
	lintian --fail-on error dist/*.deb
	$(WITH) -- scripts/release/dist-test.sh

.PHONY: test-dist-elixir
test-dist-elixir:
	mkdir -p "$(TARGET)/dist-test"
	tar --extract --strip-components=1 --directory "$(TARGET)/dist-test" --file dist/cluster-host-bundle-*-$$(uname -m)-linux.tar.gz
	$(WITH) namespaces ip erlang elixir -- \
	    scripts/elixir-tests.sh "$(TARGET)/dist-test/elixir" "$(TARGET)/dist-test/cluster-host" --exclude dynamic

.PHONY: test-dist-crates
test-dist-crates:
	scripts/release/check-crates.py

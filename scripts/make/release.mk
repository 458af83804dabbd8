# Packages of a release, and their tests. docs/internals/releasing.md has the steps.

.PHONY: dist
dist: setup-dist #+ Add the release packages of one platform to dist/. Options: ARCH (x86_64 or aarch64), PROFILE, PLUGINS
	scripts/release/dist.sh

.PHONY: dist-ec2
dist-ec2: #+ Build strategy-ec2 like a third party's plugin, into plugins/strategy-ec2/dist/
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
dist-check: setup-dist #+ Check that two builds of the release packages are identical
	scripts/release/dist-check.sh

.PHONY: test-dist
test-dist: setup-real #+ Test the packages in dist/. Needs root or sudo, and micromamba
	scripts/setup/tests.sh dist
	lintian --fail-on error dist/*.deb
	$(WITH) -- scripts/release/dist-test.sh
	mkdir -p "$(TARGET)/dist-test"
	tar --extract --strip-components=1 --directory "$(TARGET)/dist-test" --file dist/cluster-host-bundle-*-$$(uname -m)-linux.tar.gz
	$(WITH) namespaces ip erlang elixir -- \
	    scripts/elixir-tests.sh "$(TARGET)/dist-test/elixir" "$(TARGET)/dist-test/cluster-host" --exclude dynamic
	scripts/release/check-crates.py

# Other platforms, from Linux. docs/operations/platforms.md says what each step shows.

# These builds use another compiler, which would invalidate the results in the usual directory.
PLATFORMS := $$TARGET_ROOT/platforms
CROSS := PATH="$$TARGET_ROOT"/cross/bin:$$PATH
FOR_MACOS := --target aarch64-apple-darwin --target-dir "$(PLATFORMS)"
WINDOWS_PACKAGES := $(addprefix --package ,libcluster cluster-sdk strategy-gossip strategy-dns strategy-k8s)

.PHONY: setup-platforms
setup-platforms:
	scripts/setup/cross.sh
	scripts/setup/tests.sh windows

.PHONY: platforms
platforms: windows-build check-windows check-armv7 link-macos-example macos test-wine ## Build for Windows, ARMv7 and macOS, and run nodes under Wine. Needs micromamba or rustup

.PHONY: windows-build
windows-build: setup-platforms
	scripts/cross/windows.sh build --package portable-node

.PHONY: check-windows
check-windows: setup-platforms
	scripts/cross/windows.sh clippy $(WINDOWS_PACKAGES) --features cluster-sdk/http,cluster-sdk/testing,cluster-sdk/tls-lenient,cluster-sdk/watch -- --deny warnings

# conda-forge has no standard library for this target, so Cargo builds one.
.PHONY: check-armv7
check-armv7: setup-platforms
	$(CROSS) RUSTC_BOOTSTRAP=1 cargo-zigbuild check -Zbuild-std=std --locked --target armv7-unknown-linux-gnueabihf \
	    --target-dir "$(PLATFORMS)/armv7" --package libcluster

# Zig has stubs for macOS's C library, so this needs no SDK from Apple.
.PHONY: link-macos-example
link-macos-example: setup-platforms
	$(CROSS) cargo-zigbuild build $(FOR_MACOS) --manifest-path examples/Cargo.toml --package cache-example

# The daemon also uses three of Apple's frameworks. scripts/cross/frameworks lists the symbols that it takes from them.
.PHONY: macos
macos: setup-platforms
	$(CROSS) cargo-zigbuild clippy --locked $(FOR_MACOS) --package 'cluster-*' --package 'strategy-*' -- --deny warnings
	$(CROSS) cargo-zigbuild rustc --locked $(FOR_MACOS) --package cluster-host-bare --bin cluster-host-bare -- \
	    -L "framework=$$PWD/scripts/cross/frameworks"

# The tests share Wine's prefix, so they take turns. The DLL is the one that Wine 8 lacks.
.PHONY: test-wine
test-wine: RUST_TEST_THREADS = 1
test-wine: export WINDOWS_NODE = $(TARGET_ROOT)/platforms/x86_64-pc-windows-msvc/debug/portable-node.exe
test-wine: export WINEPREFIX = $(TARGET_ROOT)/platforms/wine
test-wine: export WINEDEBUG = -all
test-wine: debug fetch setup-tests windows-build
	$(WITH) namespaces ip -- scripts/isolated.sh sh -c 'wineboot --init && wineserver --wait'
	cp "$(PLATFORMS)/windows-shims/bcryptprimitives.dll" "$$(dirname "$$WINDOWS_NODE")"
	$(WITH) namespaces ip nft -- scripts/isolated.sh $(RUST_TESTS) --ignored wine::

# The tests that don't need Linux, which `make test` runs on a Mac.
.PHONY: test-portable
test-portable:
	$(CARGO) test --locked --no-fail-fast --test strategies --package cluster-host
	$(CARGO) test --locked --no-fail-fast --lib --test portable \
	    $(addprefix --package ,cluster-core cluster-client cluster-detector cluster-engine cluster-loader cluster-types libcluster strategy-gossip portable-node)

# The suites of `make lab` that build the code in other ways: for other platforms, and with other dependencies.

# These builds use another compiler, which would invalidate the results in the usual directory.
PLATFORMS := $$TARGET_ROOT/platforms
CROSS := PATH="$$TARGET_ROOT"/cross/bin:$$PATH
FOR_MACOS := --target aarch64-apple-darwin --target-dir "$(PLATFORMS)"
WINDOWS_PACKAGES := $(addprefix --package ,libcluster cluster-sdk strategy-gossip strategy-dns strategy-k8s)

# docs/operations/platforms.md says what each step shows. The tests share Wine's prefix, so they take turns.
.PHONY: lab-platforms
lab-platforms: RUST_TEST_THREADS = 1
lab-platforms: export WINDOWS_NODE = $(TARGET_ROOT)/platforms/x86_64-pc-windows-msvc/debug/portable-node.exe
lab-platforms: export WINEPREFIX = $(TARGET_ROOT)/platforms/wine
lab-platforms: export WINEDEBUG = -all
lab-platforms: debug fetch setup-tests #: Builds for Windows, ARMv7 and macOS, and nodes under Wine. Needs micromamba or rustup
	scripts/setup/cross.sh
	scripts/setup/tests.sh windows
	scripts/cross/windows.sh build --package portable-node
	scripts/cross/windows.sh clippy $(WINDOWS_PACKAGES) --features cluster-sdk/http,cluster-sdk/testing,cluster-sdk/tls-lenient,cluster-sdk/watch -- --deny warnings
# conda-forge has no standard library for this target, so Cargo builds one.
	$(CROSS) RUSTC_BOOTSTRAP=1 cargo-zigbuild check -Zbuild-std=std --locked --target armv7-unknown-linux-gnueabihf \
	    --target-dir "$(PLATFORMS)/armv7" --package libcluster
# Zig has stubs for macOS's C library, so this needs no SDK from Apple.
	$(CROSS) cargo-zigbuild build $(FOR_MACOS) --manifest-path examples/Cargo.toml --package cache-example
# The daemon also uses three of Apple's frameworks. scripts/cross/frameworks lists the symbols that it takes from them.
	$(CROSS) cargo-zigbuild clippy --locked $(FOR_MACOS) --package 'cluster-*' --package 'strategy-*' -- --deny warnings
	$(CROSS) cargo-zigbuild rustc --locked $(FOR_MACOS) --package cluster-host-bare --bin cluster-host-bare -- \
	    -L "framework=$$PWD/scripts/cross/frameworks"
	$(WITH) namespaces ip -- scripts/isolated.sh sh -c 'wineboot --init && wineserver --wait'
# Wine 8 lacks this DLL.
	cp "$(PLATFORMS)/windows-shims/bcryptprimitives.dll" "$$(dirname "$$WINDOWS_NODE")"
	$(WITH) namespaces ip nft -- scripts/isolated.sh $(RUST_TESTS) --ignored wine::

# Without our lock file, a plugin gets the newest dependencies, so this result changes without a commit.
.PHONY: lab-newest-dependencies
lab-newest-dependencies: NEWEST = $(TARGET)/newest-dependencies
lab-newest-dependencies: debug #: A new plugin, with the newest versions of its dependencies
	rm -rf "$(NEWEST)/plugin"
	"$(TARGET)/debug/cluster-host-bare" plugins new newest --sdk . --path "$(NEWEST)/plugin"
	rm "$(NEWEST)/plugin/Cargo.lock"
	RUSTFLAGS=--deny=warnings $(CARGO) check --manifest-path "$(NEWEST)/plugin/Cargo.toml" --target-dir "$(NEWEST)/build" \
	    --all-targets --features "$(addprefix cluster-sdk/,http process tls-lenient watch)"

# Cargo gives dependencies other features for each crate, so this compiles for a long time, and only runs at night.
.PHONY: lab-each-crate
lab-each-crate: #: Each crate's tests on their own, with only that crate's features
	for crate in libcluster cluster-{core,client,sdk,detector,engine,erlang,loader,host,host-bare} strategy-{basic,dns,docker,epmd,gossip,k8s,postgres}; do \
	    $(CARGO) test --quiet --package "$$crate"; \
	done

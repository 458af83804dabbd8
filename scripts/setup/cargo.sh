#!/usr/bin/env bash
# Installs commands of Cargo, for example: scripts/setup/cargo.sh deny deb. A command that is already
# installed is not changed, whatever its version is.
set -euo pipefail

# The bash of macOS has no associative arrays.
versions='deny@0.22.2 auditable@0.7.7 cyclonedx@0.5.10 deb@3.8.0 semver-checks@0.51.0 fuzz@0.13.2'
# Without optimisation and debug information, the commands are compiled faster. They run only for seconds.
export CARGO_PROFILE_DEV_DEBUG=false CARGO_INCREMENTAL=0
unset CARGO_TARGET_DIR

for tool in "$@"; do
    if ! cargo "$tool" --help >/dev/null 2>&1; then
        crate=cargo-$(grep -o "$tool@[0-9.]*" <<<"$versions")
        echo "Installing $crate, which takes minutes"
        # cargo-semver-checks optimises its dependencies even in a debug build.
        cargo install "$crate" --locked --debug --quiet --config 'profile.dev.package."*".opt-level=0'
    fi
done

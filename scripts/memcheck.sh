#!/usr/bin/env bash
# Runs the tests that reach `unsafe` code under Valgrind: those of the ABI, and those of the loader.
# `make lab SUITE=memcheck` also runs a daemon under it, in tests/e2e/plugins/memcheck.rs.
set -euo pipefail
cd "$(dirname "$0")/.."

# Tests must not be picked with --package, which would compile the dependencies again with other features.
programs=$(cargo test --no-run --quiet --message-format=json |
    jq --raw-output 'select(.profile.test and .executable) | "\(.target.src_path) \(.executable)"')

# CRATE SOURCE [FILTER...]: runs the tests whose root is this source file.
check() {
    local crate=crates/$1 root=$PWD/crates/$1/$2 program
    program=$(grep --fixed-strings "$root " <<<"$programs")
    echo "$crate/$2"
    (cd "$crate" && valgrind "${program#"$root "}" --quiet --test-threads 4 "${@:3}")
}

check cluster-sdk src/lib.rs interface:: authoring::host_client:: host:: abi::
for file in instances layout operations reports; do
    check cluster-sdk "tests/$file.rs"
done
check cluster-loader src/lib.rs loader:: registry::
check cluster-loader tests/global_state.rs

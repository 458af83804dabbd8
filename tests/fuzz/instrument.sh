#!/usr/bin/env bash
# Runs rustc with the coverage options of cargo-fuzz. Cargo calls this wrapper only for crates of this
# repository.
set -euo pipefail

# A build script is not linked with libFuzzer.
if [[ ${CARGO_CRATE_NAME:-} == build_script_build ]]; then
    exec "$@"
fi
exec "$@" --cfg fuzzing -C passes=sancov-module \
    -C llvm-args=-sanitizer-coverage-level=3 \
    -C llvm-args=-sanitizer-coverage-inline-8bit-counters \
    -C llvm-args=-sanitizer-coverage-pc-table \
    -C llvm-args=-sanitizer-coverage-trace-compares

#!/bin/sh
# Builds the plugin in the current directory for x86-64 and ARM, and writes the files and their checksums to dist/.
# It needs:
#
#     pip install cargo-zigbuild ziglang
#     rustup target add x86_64-unknown-linux-gnu aarch64-unknown-linux-gnu
set -eu

# The packages of cluster-host need this version, so the plugin runs wherever they do.
glibc=2.28
targets=${TARGETS:-x86_64-unknown-linux-gnu aarch64-unknown-linux-gnu}
build=${CARGO_TARGET_DIR:-target}
name=$(sed -n 's/^name = "\(.*\)"/\1/p' Cargo.toml | head -n 1)
library=lib$(echo "$name" | tr - _)

if ! command -v cargo-zigbuild >/dev/null; then
    echo "error: cargo-zigbuild is missing; run: pip install cargo-zigbuild ziglang" >&2
    exit 1
fi
for target in $targets; do
    cargo-zigbuild rustc --release --lib --crate-type cdylib --target "$target.$glibc" --target-dir "$build"
done

rm -rf dist
mkdir dist
for target in $targets; do
    install -m 644 "$build/$target/release/$library.so" "dist/$library-$target.so"
done

cd dist
if command -v sha256sum >/dev/null; then sha256sum -- *.so; else shasum -a 256 -- *.so; fi >SHA256SUMS
cat SHA256SUMS

#!/bin/sh
# Builds the plugin in the current directory for x86-64 and ARM, and writes the files and their manifest to dist/.
# With MINISIGN_KEY, the path of a secret key, it also signs them. It needs:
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

sha256() {
    if command -v sha256sum >/dev/null; then sha256sum "$1"; else shasum -a 256 "$1"; fi | cut -d ' ' -f 1
}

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
    file=$library-$target.so
    install -m 644 "$build/$target/release/$library.so" "dist/$file"
    printf '[targets.%s]\nfile = "%s"\nsha256 = "%s"\n\n' "$target" "$file" "$(sha256 "dist/$file")" >>"dist/$name.toml"
done
if [ -n "${MINISIGN_KEY:-}" ]; then
    minisign -S -s "$MINISIGN_KEY" -m dist/* >&2
fi

echo "Publish all files of dist/ in one directory. This command installs the plugin:" >&2
echo "cluster-host plugins install ${RELEASE_URL:-dist}/$name.toml --sha256 $(sha256 "dist/$name.toml")"

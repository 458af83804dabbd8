#!/usr/bin/env bash
# Installs the tools that build for other platforms into target/cross/: Rust with the standard libraries of
# these platforms and their source, the linker Zig, and cargo-zigbuild. To use the tools, put target/cross/bin
# first on the PATH.
#
# Rust comes from conda-forge if micromamba is installed, and otherwise from rustup. The other tools come from
# PyPI.
set -euo pipefail
cd "$(dirname "$0")/../.."

rust=1.94.0
targets=(x86_64-unknown-linux-gnu aarch64-unknown-linux-gnu aarch64-apple-darwin x86_64-pc-windows-msvc)
wheels=(ziglang==0.15.2 cargo-zigbuild==0.24.1)

prefix=$(realpath -m "${CARGO_TARGET_DIR:-target}/cross")
# The path is part of the stamp, because the scripts of Python stop working in a moved directory.
stamp="$prefix $rust ${targets[*]} ${wheels[*]}"
[[ ! -e $prefix/installed || $(<"$prefix/installed") != "$stamp" ]] || exit 0

echo "Installing in $prefix: Rust $rust, ${wheels[*]}"
rm -rf "$prefix"
mkdir -p "$prefix/bin"
if command -v micromamba >/dev/null; then
    libraries=("${targets[@]/#/rust-std-}")
    # The dependencies are a C compiler and its libraries. The compiler of the system does that work.
    micromamba create --quiet --yes --no-deps --root-prefix "$prefix/cache" --prefix "$prefix/rust" \
        --override-channels --channel conda-forge "rust=$rust" "rust-src=$rust" "${libraries[@]/%/=$rust}"
    rm -r "$prefix/cache"
    sysroot=$prefix/rust
elif command -v rustup >/dev/null; then
    rustup toolchain install "$rust" --no-self-update --profile default --component rust-src "${targets[@]/#/--target=}"
    sysroot=$(rustup run "$rust" rustc --print sysroot)
else
    echo "error: cannot install Rust for other platforms: rustup and micromamba are missing; install one of them" >&2
    exit 1
fi
ln -s "$sysroot"/bin/{cargo,cargo-clippy,clippy-driver,rustc,rustdoc} "$prefix/bin/"

python3 -m venv "$prefix/python"
"$prefix/python/bin/pip" install --quiet --no-compile --only-binary :all: "${wheels[@]}"
ln -s "$prefix/python/bin/cargo-zigbuild" "$prefix"/python/lib/python*/site-packages/ziglang/zig "$prefix/bin/"
echo "$stamp" >"$prefix/installed"

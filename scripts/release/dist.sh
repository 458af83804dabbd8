#!/usr/bin/env bash
# Builds the release packages of one platform, and adds them to dist/. docs/operations/deployment.md lists the
# files. The builds for Linux are reproducible: the same commit gives the same bytes in every directory.
#
# Variables: ARCH is x86_64 or aarch64, PROFILE the Cargo profile, PLUGINS the plugins to pack, and
# CARGO_TARGET_DIR the build directory. The script also runs on macOS, which has bash 3.2 and no GNU tools.
set -euo pipefail
cd "$(dirname "$0")/../.."
umask 022

# The oldest glibc that the daemon and the plugins run with: that of Debian 10 and RHEL 8.
glibc=2.28
profile=${PROFILE:-dist}
plugins=${PLUGINS:-gossip epmd dns k8s postgres basic docker ec2}
machine=$(uname -m | sed s/arm64/aarch64/)
arch=${ARCH:-$machine}
manifest() { sed -n "s/^$1 = \"\(.*\)\"\$/\1/p" Cargo.toml; }
version=$(manifest version)
mkdir -p "${CARGO_TARGET_DIR:=target}" dist
build=$(cd "$CARGO_TARGET_DIR" && pwd)
# Time of all files in the packages.
export SOURCE_DATE_EPOCH=${SOURCE_DATE_EPOCH:-$(git log -1 --format=%ct)}
export CARGO_TARGET_DIR=$build/dist LC_ALL=C TZ=UTC

[[ $arch == x86_64 || $arch == aarch64 ]] || { echo "error: ARCH=$arch is not valid; use x86_64 or aarch64" >&2; exit 2; }
if [[ $(uname) == Darwin ]]; then
    system=macos vendor=apple-darwin suffix=dylib builder=cargo libc='' static='' emulator=''
else
    system=linux vendor=unknown-linux-gnu suffix=so builder=cargo-zigbuild libc=.$glibc
    # Zig cannot link glibc statically. Only the last step has these flags, so the dependencies are compiled
    # once.
    static="-Ctarget-feature=+crt-static -Clinker=$arch-linux-gnu-gcc -Clink-arg=scripts/release/static/nss.c"
    [[ $arch == "$machine" ]] && emulator='' || emulator="qemu-$arch-static -L /usr/$arch-linux-gnu"
    PATH=$build/cross/bin:$PATH
fi
target=$arch-$vendor
built=$CARGO_TARGET_DIR/$target/$profile

# The binaries contain these paths instead of the paths of this machine. %q quotes a space in a path.
prefixes=("$PWD=/build/libcluster-rs" "${CARGO_HOME:-$HOME/.cargo}=/build/cargo" "$build=/build/target")
CARGO_ENCODED_RUSTFLAGS=$(printf -- '--remap-path-prefix=%s\037' "${prefixes[@]}")--codegen=strip=symbols
# By default, the crate getrandom finds its function with dlsym. A static program would then need
# /dev/urandom.
[[ $system == macos ]] || CARGO_ENCODED_RUSTFLAGS+=$'\037--cfg=getrandom_backend="linux_getrandom"'
CFLAGS=$(printf -- '-ffile-prefix-map=%q ' "${prefixes[@]}")-fno-sanitize=undefined
export CARGO_ENCODED_RUSTFLAGS CFLAGS CC_SHELL_ESCAPED_FLAGS=1

# COMMAND ARGUMENT...: runs Cargo, and adds the list of crates to each binary. cargo-auditable starts
# the program in CARGO, and so does cargo-zigbuild.
compile() {
    CARGO='env' cargo-auditable auditable CARGO=cargo "$builder" "$1" --locked --target "$target$libc" --profile "$profile" "${@:2}"
}

stage=dist/stage bundle=dist/bundle
rm -rf "$stage" "$bundle" dist/debian dist/dynamic
mkdir -p "$stage"/{bin,plugins,completions,man/man1,systemd,include,sbom,deploy} "$bundle/sbom"

# This plugin has its own workspace. It is built in the meantime, because link-time optimisation uses only one
# core.
if [[ $plugins == *ec2* ]]; then
    # Cargo hashes the absolute path of a dependency from outside the workspace into the binary. So we build a
    # copy of the plugin, which has the SDK inside its workspace.
    copy=$build/dist-ec2/source
    rm -rf "$copy"
    mkdir -p "$copy/sdk"
    cp -pR plugins/strategy-ec2/{Cargo.lock,README.md,src,tests} "$copy/"
    ln -s "$PWD"/{Cargo.toml,cluster-core,crates,tests} "$copy/sdk/"
    sed -e 's|"\.\./\.\./|"sdk/|' -e 's|^\[workspace\]$|&\
exclude = ["sdk"]|' plugins/strategy-ec2/Cargo.toml >"$copy/Cargo.toml"

    compile rustc --manifest-path "$copy/Cargo.toml" --target-dir "$build/dist-ec2" --lib --crate-type cdylib &
    ec2=$!
fi
# These commands give the dependencies the same features, so only the daemon's own crate is compiled twice. The
# plugins come first: as dependencies of the bundle, they would get no list of crates.
compile build --package cluster-host-bare --package man-pages --package 'strategy-*'
if [[ $system == linux ]]; then
    compile rustc --package cluster-host --bin cluster-host
    cp "$built/cluster-host" "$built/cluster-host.dynamic"
fi
# shellcheck disable=SC2086
compile rustc --package cluster-host --bin cluster-host -- $static
if [[ $plugins == *ec2* ]]; then
    wait "$ec2"
    cp "$build/dist-ec2/$target/$profile/libstrategy_ec2.$suffix" "$built/"
fi

# cargo-cyclonedx writes one file next to each Cargo.toml of the workspace. The files contain the path of this
# directory. The name of a file has all crate types of its library.
describe() {
    cargo cyclonedx --quiet --manifest-path "$(cd "$1" && pwd)/Cargo.toml" --target "$target" --format json \
        --spec-version 1.5 --describe binaries --no-build-deps "${@:2}"
}
here=$(python3 -c 'import pathlib; print(pathlib.Path.cwd().as_uri())')
# BINARY DESTINATION SBOM DIRECTORY: installs a binary and its SBOM. On Linux, it checks the binary.
add() {
    local name=${2##*/}
    local sbom=$4/sbom/${name%.*}.cdx.json
    cp "$built/$1" "$4/$2"
    sed "s|$here/|file:///build/libcluster-rs/|g" "$3" >"$sbom"
    [[ $system == macos ]] || scripts/release/check-binary.py "$4/$2" "$sbom" "$glibc"
}
# The workspace's default features would put the strategies on the bare daemon's list.
describe . --no-default-features
add cluster-host-bare bin/cluster-host crates/cluster-host-bare/cluster-host-bare_bin.cdx.json "$stage"
describe .
describe plugins/strategy-ec2
add cluster-host cluster-host cluster-host/cluster-host_bin.cdx.json "$bundle"
crates=(crates/cluster-host-bare)
for plugin in $plugins; do
    file=libstrategy_$plugin.$suffix
    crate=strategy-$plugin
    [[ -d $crate ]] || crate=plugins/$crate
    add "$file" "plugins/$file" "$crate/strategy_${plugin}_cdylib-rlib.cdx.json" "$stage"
    crates+=("$crate")
done
chmod 644 "$stage"/plugins/*

$emulator "$built/cluster-host-bare" completions bash >"$stage/completions/cluster-host.bash"
$emulator "$built/cluster-host-bare" completions zsh >"$stage/completions/_cluster-host"
$emulator "$built/cluster-host-bare" completions fish >"$stage/completions/cluster-host.fish"
# The manual pages are generated by a separate program, which keeps cluster-host smaller.
$emulator "$built/man-pages" "$stage/man/man1"
gzip -n9 "$stage"/man/man1/*
cp deploy/systemd/*.service "$stage/systemd/"
cp scripts/release/deb/cluster.toml "$stage/"
python3 -B scripts/site/package.py "$stage" README.md SECURITY.md docs
# The Debian package renames the changelog, so the other pages mustn't link to this copy.
python3 -B scripts/site/package.py "$stage" CHANGELOG.md
cp crates/cluster-sdk/include/*.h "$stage/include/"
cp -R deploy/{container,grafana,kubernetes,prometheus} "$stage/deploy/"
scripts/release/licences.py "$target" "${crates[@]}" >"$stage/THIRD-PARTY-LICENCES.txt"
scripts/release/licences.py "$target" cluster-host >"$bundle/THIRD-PARTY-LICENCES.txt"
for directory in "$stage" "$bundle"; do
    cp LICENSE "$directory/"
    # All binaries contain the standard library of Rust.
    cp "$(rustc --print sysroot)/share/doc/rust/COPYRIGHT-library.html" "$directory/RUST-LICENCES.html"
done

# Files of other versions would get into SHA256SUMS and into the image.
find dist -maxdepth 1 -name 'cluster-host[-_]*' ! -name "*[-_]$version-*" -delete
if [[ $system == linux ]]; then
    cp -R "$bundle" dist/dynamic
    add cluster-host.dynamic cluster-host cluster-host/cluster-host_bin.cdx.json dist/dynamic
    scripts/release/archive.py dist/dynamic "dist/cluster-host-bundle-$version-$arch-linux-dynamic.tar.gz"
    repository=$(manifest repository)
    scripts/release/static/glibc-licence.sh "$arch-linux-gnu-gcc" "$repository" "$version" >"$bundle/GLIBC-LICENCE.txt"
    # Debian packages need a maintainer, and a changelog in Debian's format.
    maintainer="The libcluster-rs authors <${DEBEMAIL:-noreply@$(cut -d / -f 3 <<<"$repository")}>"
    mkdir dist/debian
    gzip -n9c CHANGELOG.md >dist/debian/changelog.gz
    printf 'cluster-host (%s-1) stable; urgency=medium\n\n  * See changelog.gz for the changes.\n\n -- %s  %s\n' \
        "$version" "$maintainer" "$(date --rfc-email --date="@$SOURCE_DATE_EPOCH")" >dist/debian/changelog
    # [package.metadata.deb] in cluster-host/Cargo.toml lists the files of the package.
    cargo deb --quiet --package cluster-host --no-build --no-strip --target "$target" --maintainer "$maintainer" --output dist/ >/dev/null
fi
git ls-files -z --others --exclude-standard '*.cdx.json' | xargs -0 rm
# The program in bin/ finds its plugins here, wherever the archive is unpacked.
mkdir -p "$stage/lib/cluster-host"
mv "$stage/plugins" "$stage/lib/cluster-host/"
scripts/release/archive.py "$stage" "dist/cluster-host-$version-$target.tar.gz"
scripts/release/archive.py "$bundle" "dist/cluster-host-bundle-$version-$arch-$system.tar.gz"
rm -rf "$stage" "$bundle" dist/debian dist/dynamic
cd dist
shasum --algorithm 256 cluster-host[-_]* | tee SHA256SUMS

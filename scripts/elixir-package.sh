#!/usr/bin/env bash
# Creates the package for Elixir, Erlang and Gleam in a directory:
#
#     scripts/elixir-package.sh DIRECTORY PROGRAM                   contains this cluster-host
#     scripts/elixir-package.sh DIRECTORY --checksums SHA256SUMS    for Hex: downloads one of the listed archives
set -euo pipefail
root=$(dirname "$0")/..
version=$(sed -n 's/^version = "\(.*\)"$/\1/p' "$root/Cargo.toml")
repository=$(sed -n 's/^repository = "\(.*\)"$/\1/p' "$root/Cargo.toml")

fail() {
    echo "error: $1" >&2
    exit 1
}

for file in elixir/src/cluster_host.app.src elixir/gleam.toml; do
    grep -qF -e "{vsn, \"$version\"}" -e "version = \"$version\"" "$root/$file" ||
        fail "$file: the version differs from Cargo.toml; set it to $version"
done

# `_build` stays, so that only changes are compiled.
rm -rf "${1:?}"/{guides,lib,priv,src,test,downloads.config}
mkdir -p "$1"
cp -R "$root"/{elixir/.,LICENSE} "$1/"
if [[ $2 != --checksums ]]; then
    mkdir -p "$1/priv/plugins"
    install "$2" "$1/priv/cluster-host"
    exit
fi

checksums=
for platform in {x86_64,aarch64}-{linux,linux-dynamic,macos}; do
    archive=cluster-host-bundle-$version-$platform.tar.gz
    checksum=$(awk -v archive="$archive" '$2 == archive { print $1 }' "$3")
    if [[ -z $checksum && $platform == *-macos ]]; then
        echo "warning: $3 lacks $archive, so the package won't support $platform" >&2
        continue
    fi
    [[ -n $checksum ]] || fail "$3: $archive is missing; use the file SHA256SUMS of a complete release"
    checksums+="${checksums:+,}"$'\n'"    \"$platform\" => \"$checksum\""
done
printf '#{version => "%s", repository => "%s", sha256 => #{%s\n}}.\n' "$version" "$repository" "$checksums" >"$1/downloads.config"

# The pages for HexDocs, which `mix.exs` lists too.
python3 -B "$root/scripts/site/package.py" "$1" elixir/README.md=README.md
python3 -B "$root/scripts/site/package.py" "$1/guides" \
    docs/guides/elixir.md=elixir.md \
    docs/guides/from-libcluster.md=from-libcluster.md \
    docs/guides/dead-machines.md=dead-machines.md \
    docs/guides/erlang.md=erlang.md \
    docs/reference/elixir.md=reference.md

#!/usr/bin/env bash
# Installs one version for `make lab SUITE=upgrade`: the daemon, two plugins, and an Elixir release.
#
#     tests/lab/upgrade/install.sh SOURCE BUILD DESTINATION    BUILD is the directory target/debug of the source
set -euo pipefail
source=$1 build=$2 destination=$3

# Older commits have other names for the two programs.
if grep --quiet cluster-host-bare "$source/Cargo.toml"; then
    bare=cluster-host-bare bundle=cluster-host
else
    bare=cluster-host bundle=cluster-host-bundle
fi

rm -rf "$destination"
install -d "$destination/plugins"
install "$build/$bare" "$destination/cluster-host"
install -m 644 "$build"/deps/libstrategy_{epmd,gossip}.so "$destination/plugins/"
"$source/scripts/elixir-package.sh" "$destination/package" "$build/$bundle"
cp -R "$(dirname "$0")/shop" "$destination/"
cd "$destination/shop"
MIX_ENV=prod mix release --quiet --path ../release

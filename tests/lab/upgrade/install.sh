#!/usr/bin/env bash
# Installs one version for `make lab SUITE=upgrade`: the daemon, two plugins, and an Elixir release.
#
#     tests/lab/upgrade/install.sh SOURCE BUILD DESTINATION    BUILD is the directory target/debug of the source
set -euo pipefail
source=$1 build=$2 destination=$3

rm -rf "$destination"
install -d "$destination/plugins"
install "$build/cluster-host-bare" "$destination/cluster-host"
install -m 644 "$build"/deps/libstrategy_{epmd,gossip}.so "$destination/plugins/"
"$source/scripts/elixir-package.sh" "$destination/package" "$build/cluster-host"
cp -R "$(dirname "$0")/shop" "$destination/"
cd "$destination/shop"
MIX_ENV=prod mix release --quiet --path ../release

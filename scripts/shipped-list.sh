#!/bin/sh
# Writes the hashes of the plugins that belong to a program. Only these may receive the secret of the cluster.
#
#     scripts/shipped-list.sh DIRECTORY PLUGIN...    DIRECTORY is PREFIX/lib/cluster-host, or that of the program
set -eu
list=$1/shipped.sha256
shift
# macOS has no sha256sum.
hash=sha256sum
command -v $hash >/dev/null || hash='shasum --algorithm 256'
umask 022
# A plugin that is not named keeps its entry, as after `make install PLUGINS=ec2`.
lines=$(cat "$list" 2>/dev/null || true)
for plugin in "$@"; do
    lines="$(cd "$(dirname "$plugin")" && $hash "$(basename "$plugin")")
$lines"
done
echo "$lines" | awk 'NF && !seen[$2]++' >"$list.$$"
mv "$list.$$" "$list"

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
    # A package overwrites files, and a third party's plugin may have any name that `plugins install` derives.
    case $(basename "${plugin%.*}") in
    libstrategy_basic | libstrategy_dns | libstrategy_ec2 | libstrategy_epmd | libstrategy_gossip | libstrategy_k8s) ;;
    libstrategy_postgres | *-*) ;;
    *)
        echo "error: $plugin could replace a third party's file; ship it under a name with a dash" >&2
        exit 1
        ;;
    esac
    lines="$(cd "$(dirname "$plugin")" && $hash "$(basename "$plugin")")
$lines"
done
echo "$lines" | awk 'NF && !seen[$2]++' >"$list.$$"
mv "$list.$$" "$list"

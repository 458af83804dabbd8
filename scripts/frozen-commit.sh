#!/usr/bin/env bash
# Prints the commit that froze the plugin ABI: the one that added the frozen copy of the header.
set -euo pipefail
cd "$(dirname "$0")/.."

if [[ $(git rev-parse --is-shallow-repository) == true ]]; then
    echo "error: this clone lacks the history of the plugin ABI; run git fetch --unshallow" >&2
    exit 1
fi
git log --format=%H --diff-filter=A -- tests/frozen/libcluster_plugin.h | tail -n 1 | grep .

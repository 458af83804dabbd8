#!/usr/bin/env bash
# Creates the package for Elixir and Erlang in a directory. PROGRAM is the cluster-host that it contains:
#
#     scripts/elixir-package.sh DIRECTORY PROGRAM
set -euo pipefail

# `_build` stays, so that only changes are compiled.
rm -rf "$1"/{lib,priv,src,test}
mkdir -p "$1/priv/plugins"
install "$2" "$1/priv/cluster-host"
cp -r "$(dirname "$0")"/../{elixir/.,LICENSE} "$1/"

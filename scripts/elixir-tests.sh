#!/usr/bin/env bash
# Builds the package for Elixir and Erlang in a directory, and runs its tests:
#
#     scripts/elixir-tests.sh DIRECTORY PROGRAM [ARGUMENT OF mix test]...
#
# The nodes run in namespaces, where they find no other nodes, and end with the tests.
set -euo pipefail
GUIDE_SOURCE=$(realpath "$(dirname "$0")/..")
export GUIDE_SOURCE

"$GUIDE_SOURCE/scripts/elixir-package.sh" "$1" "$2"
cd "$1"
mix compile ${MIX_COMPILE_OPTIONS:+"$MIX_COMPILE_OPTIONS"}
exec "$GUIDE_SOURCE/scripts/isolated.sh" mix test "${@:3}"

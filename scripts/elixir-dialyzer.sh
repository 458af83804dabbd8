#!/usr/bin/env bash
# Compiles the package for Elixir and Erlang into a directory, and checks it with Dialyzer:
#
#     scripts/elixir-dialyzer.sh DIRECTORY
set -euo pipefail
directory=$(realpath -m "$1")
cd "$(dirname "$0")/../elixir"
CLUSTER_HOST_PLATFORM=none MIX_BUILD_PATH=$directory/build mix compile

# Dialyzer needs Elixir on its code path to read modules that Elixir has compiled.
elixir=$(elixir -e 'IO.write(Path.expand(Application.app_dir(:elixir, "ebin")))')

# The analysis of OTP and Elixir takes minutes, so it's kept. Dialyzer updates it when they change.
plt=$directory/base.plt
if [[ ! -f $plt ]]; then
    dialyzer -pa "$elixir" --build_plt --output_plt "$plt" -Wno_unknown --apps erts kernel stdlib "$elixir"
fi

dialyzer -pa "$elixir" --plt "$plt" "$directory/build/lib/cluster_host/ebin"

#!/usr/bin/env bash
# Records the state directory, the description of the API and the options. Run `make debug` first. Needs jq.
set -euo pipefail
cd "$(dirname "$0")"
build=$(realpath "${CARGO_TARGET_DIR:-../../target}/debug")

jq --compact-output '{components, paths} | walk(if type == "object" then del(.description, .summary | strings) else . end)' \
    ../../cluster-host/src/api/openapi.json >openapi.json
cp ../../cluster-host/src/cli/options/options.txt .

work=$(mktemp -d)
trap 'kill -9 $! 2>/dev/null || true; rm -r "$work"' EXIT
install -m 644 cluster.toml "$build/deps/libstrategy_basic.so" "$work/"
echo '[{"name": "a@10.0.0.1", "addresses": ["10.0.0.1:80"], "attributes": {"zone": "us"}}, "b@10.0.0.2"]' >"$work/nodes.json"
export NODES=$work/nodes.json STATE_DIRECTORY=$work CLUSTER_HOST_API=unix:$work/api.sock PATH=$build:$PATH
env --chdir "$work" cluster-host run --config cluster.toml --plugins . --listen "$CLUSTER_HOST_API" &
cluster-host wait --members 3
cluster-host attributes version=7
cluster-host drain
kill $!
wait $!
rm -rf state
mkdir state
cp "$work"/shop-*/journal state/

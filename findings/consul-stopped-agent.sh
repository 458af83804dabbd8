#!/usr/bin/env bash
# Consul 1.7.3: an agent that is stopped cleanly loses more than one that is killed. After SIGKILL, its
# instances stay in the catalog with a critical check. After SIGTERM, as in a restart by systemd, they are not
# listed at all. And a TTL check that was registered as passing is critical after the restart, although its
# TTL has not passed.
#
# Output seen, with the statuses of the checks of each instance:
#
#     registered: [["passing","passing"]]
#     killed: [["critical","passing"]]
#     started again: [["passing","critical"]]
#     stopped: []
set -euo pipefail
if [[ ${1:-} != inside ]]; then
    work=$(mktemp -d)
    trap 'rm -rf "$work"' EXIT
    micromamba create --quiet --yes --root-prefix "$work/cache" --prefix "$work/env" --override-channels \
        --channel conda-forge consul=1.7.3
    PATH=$work/env/bin:$PATH "$(dirname "$0")/../scripts/isolated.sh" bash "$0" inside "$work"
    exit
fi
cd "$2"
expect() {
    for _ in {1..300}; do
        seen=$(curl --silent 127.0.0.1:8500/v1/health/service/shop | jq -c 'map([.Checks[].Status])') || true
        [[ $seen != "$2" ]] || { echo "$1: $seen" && return; }
        sleep 0.2
    done
    echo "$1: expected $2, but found $seen" >&2
    exit 1
}
start_agent() {
    consul agent -node agent -bind 127.0.0.2 -retry-join 127.0.0.1 -retry-interval 1s -data-dir data -http-port 8501 \
        -dns-port -1 >agent.log &
    agent=$!
    until grep --quiet --no-messages 'Synced node info' agent.log; do kill -0 $agent; sleep 0.2; done
}
consul agent -dev -node server >server.log &
start_agent
curl --silent --fail --request PUT 127.0.0.1:8501/v1/agent/service/register \
    --data '{ "Name": "shop", "Port": 9000, "Check": { "TTL": "1h", "Status": "passing" } }'
expect registered '[["passing","passing"]]'
disown $agent
kill -KILL $agent
expect killed '[["critical","passing"]]'
rm agent.log
start_agent
expect 'started again' '[["passing","critical"]]'
kill -TERM $agent
expect stopped '[]'

# Checks how the container entrypoint handles signals and exits. It runs as process 1, with its own network and /run.
# `make lab SUITE=docker` has whole deploys. This script is root in the network of harness/lab.rs, where
# container N uses machine N. Its argument is the program.
set -Eeuo pipefail
repository=$(realpath "$(dirname "$0")/../../..")
example=$repository/examples/compose
PATH=$(dirname "$1"):$repository/deploy/container:$PATH:/usr/sbin:/sbin
export CLUSTER_HOST_CONFIG=$example/cluster.toml CLUSTER_HOST_DRAIN_SECONDS=1 CLUSTER_SECRET
CLUSTER_SECRET=$(cluster-host keygen)
unset XDG_RUNTIME_DIR XDG_STATE_HOME

mount -t tmpfs tmpfs /dev/shm
cd /dev/shm
trap 'echo "line $LINENO failed, called from ${BASH_LINENO[*]}"; tail -n 30 ./*.log' ERR
touch hosts
mount --bind hosts /etc/hosts
echo 'multi on' >host.conf
export RESOLV_HOST_CONF=$PWD/host.conf
containers=()

await() {
    local end=$((SECONDS + 180))
    until "$@"; do ((SECONDS < end)) || return 1; sleep 0.2; done
}

publish() { printf '10.77.0.%s web\n' "${!containers[@]}" >hosts; }

# NUMBER COMMAND...: a container that ran before gets its files back, as after `docker restart`.
start() {
    ip link set "port$1" up
    containers[$1]=starting
    publish
    HOME=$PWD/home$1 nsenter "--net=/run/netns/n$1" unshare --pid --fork --mount-proc \
        sh -c 'mount -t tmpfs tmpfs /run && exec setsid cluster-host-entrypoint "$@"' sh "${@:2}" <<<"input of $1" &>>"$1.log" &
    containers[$1]=$!
}

# PID: prints the oldest child.
child() { cut -d ' ' -f 1 "/proc/$1/task/$1/children"; }
stop() { kill "$(child "${containers[$1]}")"; }
has_exited() { [[ ! -e /proc/${containers[$1]} ]]; }

# NUMBER CODE
exits_with() {
    local code=0
    await has_exited "$1"
    wait "${containers[$1]}" || code=$?
    ip link set "port$1" down
    unset "containers[$1]"
    publish
    ((code == $2))
}

# NUMBER PORT/PATH
get() { nsenter "--net=/run/netns/n$1" curl --silent --noproxy '*' --max-time 10 "127.0.0.1:$2"; }
# NUMBER STATES: whether the daemon's members have these states, and it isn't isolated.
has() { [[ $(get "$1" 4444/v1/members | jq -r 'select(.isolated | not) | [.members[].state] | join(" ")') == "$2" ]]; }

server=(sh -c 'trap "exit 0" TERM; python3 -m http.server 8080 & wait')
start 3 "${server[@]}"
start 4 "${server[@]}"
await has 3 'up up'
await has 4 'up up'
stop 4
exits_with 4 0
await has 3 up

# A restarted container isn't drained any more. This application only exits with 7 if the drain came before its SIGTERM.
start 4 bash -c 'trap "cluster-host members | grep self.*leaving && exit 7" TERM; "$@" & wait' bash "${server[@]}"
await has 3 'up up'
stop 4
exits_with 4 7
await has 3 up

# The same goes for a worker, which has no port by which the daemon could notice the restart.
grep -v -e ^port -e ^check "$example/cluster.toml" >worker.toml
CLUSTER_HOST_CONFIG=worker.toml start 5 sleep infinity
await has 3 'up up'
stop 5
exits_with 5 143
await has 3 up
CLUSTER_HOST_CONFIG=worker.toml start 5 sh -c 'until [ -e crash ]; do sleep 0.1; done; exit 9'
await has 3 'up up'

# If the application exits by itself, the node leaves too.
touch crash
exits_with 5 9
await has 3 up

# An application in `[services]` is drained too. It only exits with 7 if that came before its SIGTERM.
sed 's/^\[node\]/[services.web]/' worker.toml >services.toml
for _ in first restarted; do
    CLUSTER_HOST_CONFIG=services.toml start 5 sh -c \
        'trap "cluster-host members | grep web@10.77.0.5.*leaving && exit 7" TERM; sleep infinity & wait'
    await has 3 'up up up'
    stop 5
    exits_with 5 7
    await has 3 up
done

# A signal to the whole process group, as from Ctrl-C, doesn't end the daemon before the drain.
CLUSTER_HOST_CONFIG=worker.toml start 8 sh -c \
    'trap "" TERM; touch ignoring; until cluster-host members | grep self.*leaving; do sleep 0.2; done; exit 8'
await test -e ignoring
await has 3 'up up'
kill -- "-$(child "${containers[8]}")"
exits_with 8 8
await has 3 up

# If the daemon dies, the container fails, even though the application stops cleanly.
kill -KILL "$(child "$(child "${containers[3]}")")"
exits_with 3 1

# A reload signal reaches the application. A daemon that hangs keeps neither it nor the container from stopping.
CLUSTER_HOST_CONFIG=worker.toml start 6 sh -c 'trap "touch reloaded" HUP; trap "exit 5" TERM; touch trapped; while :; do sleep 0.1; done'
await test -e trapped
await has 6 up
kill -HUP "$(child "${containers[6]}")"
await test -e reloaded
kill -STOP "$(child "$(child "${containers[6]}")")"
stop 6
exits_with 6 5

# The application can read the container's standard input.
CLUSTER_HOST_CONFIG=worker.toml start 7 grep --quiet 'input of 7'
exits_with 7 0

#!/usr/bin/env bash
# Runs three nodes on this machine: they find each other through loopback multicast, one is killed, returns,
# and another one stops cleanly. Then a running daemon gets a new plugin. The demo needs no root, no network
# and no other service.
#
#     scripts/demo.sh PROGRAM PLUGINS   cluster-host and the plugin directory; `make demo` builds both
#
# The exit code is 0 only if every step succeeded. The script is limited to bash 3.2 and the tools of BSD, for
# macOS.
set -euo pipefail

program=${1:?the cluster-host program}
plugins=${2:?the plugin directory}
so=so
[[ $OSTYPE != darwin* ]] || so=dylib
deadline=30 # seconds that each step may take

bold='' dim='' green='' red='' plain=''
if [[ -t 1 && -z ${NO_COLOR:-} ]]; then
    bold=$'\e[1m' dim=$'\e[2m' green=$'\e[32m' red=$'\e[31m' plain=$'\e[0m'
fi

dir=$(mktemp -d)
export STATE_DIRECTORY=$dir/state

clean_up() {
    local code=$? running
    running=$(jobs -pr)
    # shellcheck disable=SC2086 # one word for each process
    [[ -z $running ]] || { kill -9 $running && wait $running; } 2>/dev/null || true
    if ((code != 0)); then
        echo "${red}The demo failed.${plain} The last log lines of each node:"
        tail -n 15 "$dir"/*.log || true
    fi
    rm -rf "$dir"
}
trap clean_up EXIT
trap 'exit 130' INT TERM

fail() {
    echo "  ${red}$*${plain}"
    exit 1
}

# Milliseconds since 1970. Before version 5, bash needs another program for that.
now() {
    if [[ -n ${EPOCHREALTIME:-} ]]; then
        echo $((${EPOCHREALTIME/[^0-9]/} / 1000))
    else
        perl -MTime::HiRes=time -e 'printf "%.0f", time * 1000'
    fi
}

pid() { cat "$dir/$1.pid"; }

step() { printf '\n%s%s%s\n' "$bold" "$*" "$plain"; }

# NAME: starts cluster-host for this node.
start() {
    local name=$1
    "$program" run --config "$dir/$name.toml" --plugins "$dir/plugins" --listen "unix:$dir/$name.sock" \
        >>"$dir/$name.log" 2>&1 &
    echo $! >"$dir/$name.pid"
}

# NAME: waits until the API of this node responds, then writes all of its events to a file.
follow() {
    local name=$1 api=unix:$dir/$1.sock end=$((SECONDS + deadline))
    until "$program" members --json --api "$api" >/dev/null 2>&1; do
        kill -0 "$(pid "$name")" 2>/dev/null || fail "cluster-host of $name has ended"
        ((SECONDS < end)) || fail "cluster-host of $name does not respond"
        sleep 0.01
    done
    : >>"$dir/$name.events"
    "$program" events --json --follow --since 0 --api "$api" >>"$dir/$name.events" 2>/dev/null &
}

# NAME TEXT TYPE NODE: waits until NAME reports this event, and prints how long it took since `began`.
report() {
    local end=$((SECONDS + deadline)) day=86400000 time='"at":"[0-9-]+T(..):(..):(..)\.(...)[^"]*"}?$' event took
    until event=$(grep -m 1 "\"type\":\"$3\",\"node\":\"$4@" "$dir/$1.events") && [[ $event =~ $time ]]; do
        ((SECONDS < end)) || fail "$1 reported no $3 event of $4 within $deadline s"
        sleep 0.02
    done
    local at=("${BASH_REMATCH[@]}")
    # Only the time of day is compared, because `date` has no portable option to parse a date.
    took=$(((((10#${at[1]} * 60 + 10#${at[2]}) * 60 + 10#${at[3]}) * 1000 + 10#${at[4]} - began % day + day) % day))
    ((took < day / 2)) || took=0
    printf '  %s%-6s%s %-14s %safter %4dms%s\n' "$green" "$1" "$plain" "$2" "$dim" "$took" "$plain"
}

# Prints the newest incarnation of carol that alice has reported.
incarnation() {
    sed -n '/"node":"carol@/s/.*"incarnation":\([0-9][0-9]*\).*/\1/p' "$dir/alice.events" | tail -n 1
}

# Clears the received events, so that the next ones of the same type can be awaited.
forget() {
    local file
    for file in "$dir"/*.events; do : >"$file"; done
}

show_members() {
    printf '\n  $ cluster-host members\n'
    "$program" members --api "unix:$dir/alice.sock" | sed 's/^/  /'
}

# This directory has only one plugin, because cluster-host checks every file of its plugin directory at the
# start.
mkdir "$dir/plugins"
"$program" keygen "$dir/secret"
cp "$plugins/libstrategy_gossip.$so" "$dir/plugins/"

# A free UDP port. Only Linux lists the used ports in a file.
while
    port=$((20000 + RANDOM))
    printf -v hex ':%04X ' "$port"
    grep -qs "$hex" /proc/net/udp
do :; done

for name in alice bob carol; do
    cat >"$dir/$name.toml" <<TOML
secret = { file = "secret" }
failure_detector = { bind = "127.0.0.1", port = $((port + 1)) }

[node]
service = "$name"
interface = "127.0.0.1"

[topologies.lan]
strategy = "authenticated_gossip"
config = { port = $port, multicast_if = "127.0.0.1" }
TOML
done

cat <<TEXT
${bold}$("$program" --version)${plain}: three nodes on this machine find each other through UDP multicast.
Each node has this configuration, with its own service:

$dim$(sed 's/^./    &/' "$dir/alice.toml")$plain
TEXT

step "1. Start alice, bob and carol"
began=$(now)
for name in alice bob carol; do start "$name"; done
for name in alice bob carol; do follow "$name"; done
for pair in alice/bob alice/carol bob/alice bob/carol carol/alice carol/bob; do
    report "${pair%/*}" "found ${pair#*/}" node_up "${pair#*/}"
done
for pair in alice/carol bob/carol; do
    end=$((SECONDS + deadline))
    until [[ $("$program" explain "${pair#*/}@127.0.0.1" --json --api "unix:$dir/${pair%/*}.sock") == *'"alive"'* ]]; do
        ((SECONDS < end)) || fail "${pair#*/} does not answer the failure detector of ${pair%/*}"
        sleep 0.05
    done
done
show_members
before=$(incarnation)

step "2. Kill carol (kill -9): the failure detector reports it"
forget
began=$(now)
carol=$(pid carol)
{ kill -9 "$carol" && wait "$carol" || true; } 2>/dev/null
report alice "lost carol" node_down carol
report bob "lost carol" node_down carol

step "3. Start carol again"
forget
began=$(now)
start carol
follow carol
report alice "found carol" node_up carol
report bob "found carol" node_up carol
report carol "found alice" node_up alice
report carol "found bob" node_up bob
# The failure detector can report carol before its first heartbeat arrives, which has the new incarnation.
end=$((SECONDS + deadline))
until after=$(incarnation) && ((after > before)); do
    ((SECONDS < end)) || fail "the incarnation of carol was $before and is $after, but must grow with each start"
    sleep 0.05
done

step "4. Stop bob (SIGTERM): it announces that it leaves, and is removed immediately"
forget
began=$(now)
kill -TERM "$(pid bob)"
report alice "removed bob" node_left bob
report carol "removed bob" node_left bob
code=0
wait "$(pid bob)" || code=$?
((code == 0)) || fail "cluster-host of bob ended with exit code $code"
show_members

step "5. Drop a plugin file into the plugin directory of the running daemons"
echo "  \$ cp libstrategy_basic.$so plugins/"
cp "$plugins/libstrategy_basic.$so" "$dir/plugins/"
end=$((SECONDS + deadline))
until line=$(grep -o 'plugin file .* added ([^)]*)' "$dir/alice.log"); do
    ((SECONDS < end)) || fail "alice did not log the new plugin file"
    sleep 0.05
done
echo "  ${green}alice${plain}  ${line/$dir\//}"

step "6. Name its strategy in the configuration of alice"
began=$(now)
tee -a "$dir/alice.toml" <<TOML | sed "s/^./    $dim&/; s/\$/$plain/"
[topologies.inventory]
strategy = "exec"
config = { command = ["printf", 'dave@127.0.0.2\\nerin@127.0.0.3'] }
failure_detector = false # these machines have no daemon
TOML
report alice "found dave" node_up dave
report alice "found erin" node_up erin
show_members

printf '\n%sThe demo succeeded.%s Next: connect your own nodes, see "Drop in a plugin" in README.md.\n' "$green" "$plain"

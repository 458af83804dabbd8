#!/usr/bin/env bash
# Runs three nodes on this machine: they find each other through loopback multicast, one is killed, returns, and another
# one stops cleanly. Then a running daemon gets a new plugin. The demo needs no root, no network and no other service.
#
#     scripts/demo.sh PROGRAM PLUGINS   cluster-host and the plugin directory; `make demo` builds both
#
# The exit code is 0 only if every step succeeded.
set -euo pipefail

program=$(realpath "${1:?the cluster-host program}")
plugins=$(realpath "${2:?the plugin directory}")
deadline=30 # seconds that each step may take

bold='' dim='' green='' red='' plain=''
if [[ -t 1 && -z ${NO_COLOR:-} ]]; then
    bold=$'\e[1m' dim=$'\e[2m' green=$'\e[32m' red=$'\e[31m' plain=$'\e[0m'
fi

dir=$(mktemp -d)
declare -A pid events seen incarnation

clean_up() {
    local code=$?
    if ((${#pid[@]} > 0)); then
        { kill -9 "${pid[@]}" && wait "${pid[@]}"; } 2>/dev/null || true
    fi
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

# Microseconds since 1970, without starting a process.
now() { echo "${EPOCHREALTIME/[^0-9]/}"; }

step() { printf '\n%s%s%s\n' "$bold" "$*" "$plain"; }

# NAME: starts cluster-host for this node.
start() {
    local name=$1
    "$program" run --config "$dir/$name.toml" --plugins "$dir/plugins" --listen "unix:$dir/$name.sock" \
        >>"$dir/$name.log" 2>&1 &
    pid[$name]=$!
}

# NAME: waits until the API of this node responds, then receives all of its events.
follow() {
    local name=$1 api=unix:$dir/$1.sock fd end
    end=$(($(now) + deadline * 1000000))
    until "$program" members --json --api "$api" >/dev/null 2>&1; do
        kill -0 "${pid[$name]}" 2>/dev/null || fail "cluster-host of $name has ended"
        (($(now) < end)) || fail "cluster-host of $name does not respond"
        sleep 0.01
    done
    exec {fd}< <(exec "$program" events --json --follow --since 0 --api "$api" 2>/dev/null)
    events[$name]=$fd
}

# NAME TYPE NODE: waits until NAME reports this event, and sets `at` to its time in microseconds. Other events are saved
# for later calls.
await() {
    local name=$1 key=$1/$2/$3 line='' type node end
    end=$(($(now) + deadline * 1000000))
    while [[ -z ${seen[$key]:-} ]]; do
        (($(now) < end)) && read -r -t "$deadline" -u "${events[$name]}" line ||
            fail "$name reported no $2 event of $3 within $deadline s"
        [[ $line =~ \"type\":\"([a-z_]+)\",\"node\":\"([^\"]+)\" ]] || continue
        type=${BASH_REMATCH[1]} node=${BASH_REMATCH[2]%%@*}
        [[ $line =~ \"incarnation\":([0-9]+) ]] && incarnation[$name/$node]=${BASH_REMATCH[1]}
        [[ $line =~ \"at\":\"([^\"]+)\"\}?$ ]] || continue
        seen[$name/$type/$node]=${BASH_REMATCH[1]}
    done
    at=$(($(date -d "${seen[$key]}" +%s%N) / 1000))
}

# NAME TEXT TYPE NODE: waits for the event and prints how long it took since `began`.
report() {
    local took
    await "$1" "$3" "$4"
    took=$(((at - began + 999) / 1000))
    ((took >= 0)) || took=0
    printf '  %s%-6s%s %-14s %safter %4dms%s\n' "$green" "$1" "$plain" "$2" "$dim" "$took" "$plain"
}

# Clears the saved events, so that the next ones of the same type can be awaited.
forget() { seen=(); }

show_members() {
    printf '\n  $ cluster-host members\n'
    "$program" members --api "unix:$dir/alice.sock" | sed 's/^/  /'
}

# This directory has only one plugin, because cluster-host checks every file of its plugin directory at the start.
install -D -m 644 "$plugins/libstrategy_gossip.so" "$dir/plugins/libstrategy_gossip.so"

# A free UDP port.
while
    port=$((20000 + RANDOM))
    printf -v hex ':%04X ' "$port"
    [[ $(</proc/net/udp) == *"$hex"* ]]
do :; done

for name in alice bob carol; do
    cat >"$dir/$name.toml" <<TOML
cluster = "demo"
state.enabled = false

[node]
name = "$name@127.0.0.1"

[failure_detector]
secret = "a long random string"
port = $((port + 1))
bind = "127.0.0.1"

[topologies.lan]
strategy = "gossip"
config = { port = $port, multicast_if = "127.0.0.1" }
connect = "none"
TOML
done

cat <<TEXT
${bold}$("$program" --version)${plain}: three nodes on this machine find each other through UDP multicast.
Each node has this configuration, with its own name:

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
before=${incarnation[alice/carol]}

step "2. Kill carol (kill -9): the failure detector reports it"
forget
began=$(now)
kill -9 "${pid[carol]}"
{ wait "${pid[carol]}" || true; } 2>/dev/null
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
after=${incarnation[alice/carol]}
((after > before)) || fail "the incarnation of carol was $before and is $after, but must grow with each start"

step "4. Stop bob (SIGTERM): it announces that it leaves, and is removed immediately"
forget
began=$(now)
kill -TERM "${pid[bob]}"
report alice "removed bob" node_left bob
report carol "removed bob" node_left bob
code=0
wait "${pid[bob]}" || code=$?
unset 'pid[bob]'
((code == 0)) || fail "cluster-host of bob ended with exit code $code"
show_members

step "5. Drop a plugin file into the plugin directory of the running daemons"
echo "  \$ install -m 644 libstrategy_basic.so plugins/"
install -m 644 "$plugins/libstrategy_basic.so" "$dir/plugins/"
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
connect = "none"
TOML
report alice "found dave" node_up dave
report alice "found erin" node_up erin
show_members

printf '\n%sThe demo succeeded.%s Next: connect your own nodes, see "Run a cluster" in README.md.\n' "$green" "$plain"

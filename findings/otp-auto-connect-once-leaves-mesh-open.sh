#!/usr/bin/env bash
# Erlang/OTP 29.0.1: with `dist_auto_connect once`, `global` does not connect two nodes that have lost each other,
# when a third node connects both. `connect_all` is true, and promises a fully connected network.
#
# Output seen:
#     default: a and b are connected again: true
#     once: a and b are connected again: false
set -euo pipefail
expected=$(sed -n 's/^#     //p' "$0")
directory=$(mktemp -d)
epmd=
trap '[[ -z $epmd ]] || kill "$epmd"; rm -rf "$directory"' EXIT
cd "$directory"
micromamba create --quiet --yes --prefix "$directory/env" --override-channels --channel conda-forge erlang=29.0.1

export ERL_EPMD_PORT=14369 PATH=$directory/env/bin:$PATH
epmd -address 127.0.0.1 &
epmd=$!
for _ in {1..300}; do epmd -names &>/dev/null && break || sleep 0.1; done

output=$(erl -noshell -eval '
    Try = fun(Label, Flags) ->
        Args = ["-setcookie", "c", "-kernel", "inet_dist_use_interface", "{127,0,0,1}", "logger_level", "none" | Flags],
        Start = fun(Name) ->
            peer:start(#{name => Name ++ Label, host => "127.0.0.1", longnames => true, connection => standard_io, args => Args})
        end,
        [{ok, A, NodeA}, {ok, _, NodeB}, {ok, C, _}] = Peers = lists:map(Start, ["a", "b", "c"]),
        NodeB = peer:call(A, erpc, call, [NodeB, erlang, node, []]),
        ok = peer:call(A, global, sync, []),
        true = peer:call(A, erlang, disconnect_node, [NodeB]),
        timer:sleep(1000),
        [true = peer:call(C, net_kernel, connect_node, [Node]) || Node <- [NodeA, NodeB]],
        timer:sleep(10000),
        io:format("~s: a and b are connected again: ~p~n", [Label, lists:member(NodeB, peer:call(A, erlang, nodes, []))]),
        [peer:stop(Peer) || {ok, Peer, _} <- Peers]
    end,
    Try("default", []),
    Try("once", ["-kernel", "dist_auto_connect", "once"]),
    halt().')
echo "$output"
[[ $output == "$expected" ]]

#!/usr/bin/env bash
# Erlang/OTP 29.0.1: `gen_udp:open` returns a socket although the kernel refuses its option `add_membership`.
# The socket is then in no multicast group. So libcluster's Gossip starts without an error if `multicast_if`
# is not an address of the machine, or if `multicast_addr` is a broadcast address.
#
# Output seen, with the number of groups that the socket has joined:
#     group on the loopback interface: ok 1
#     group on a missing interface: ok 0
#     broadcast address: ok 0
set -euo pipefail
directory=$(mktemp -d)
trap 'rm -rf "$directory"' EXIT
micromamba create --quiet --yes --prefix "$directory/env" --override-channels --channel conda-forge erlang=29.0.1

output=$("$(dirname "$0")/../scripts/isolated.sh" "$directory/env/bin/erl" -noshell -eval '
    Groups = fun() -> length(string:split(os:cmd("cat /proc/net/igmp"), "\n", all)) end,
    Join = fun(Case, Group, Interface) ->
        Before = Groups(),
        {Result, _} = gen_udp:open(0, [{add_membership, {Group, Interface}}]),
        io:format("~s: ~p ~b~n", [Case, Result, Groups() - Before])
    end,
    Join("group on the loopback interface", {233,252,1,32}, {127,0,0,1}),
    Join("group on a missing interface", {233,252,1,33}, {192,0,2,1}),
    Join("broadcast address", {255,255,255,255}, {127,0,0,1}),
    halt().')
echo "$output"
[[ $output == "$(sed -n 's/^#     //p' "$0")" ]]

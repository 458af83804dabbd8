#!/usr/bin/env bash
# Erlang/OTP 29.0.1: `inet_res` does not repeat a query over TCP if the answer over UDP is truncated, although
# its documentation promises this (erlang/otp#11114). A name with 60 addresses then has none. libcluster's
# DNSPoll and dns_cluster use these functions. The server is CoreDNS 1.8.4.
#
# Output seen:
#     lookup of 10 addresses: 10
#     lookup of 60 addresses: 0
#     lookup of 60 addresses with usevc: 60
set -euo pipefail
expected=$(sed -n 's/^#     //p' "$0")
directory=$(mktemp -d)
server=
trap '[[ -z $server ]] || kill "$server"; rm -rf "$directory"' EXIT
cd "$directory"
micromamba create --quiet --yes --prefix "$directory/env" --override-channels --channel conda-forge erlang=29.0.1 coredns=1.8.4

port=15353
{
    echo 'test. 60 SOA ns.test. admin.test. 1 60 60 60 60'
    for count in 10 60; do
        for ((host = 1; host <= count; host++)); do echo "n$count.test. 60 A 10.0.0.$host"; done
    done
} >zone
printf 'test:%s {\n bind 127.0.0.1\n file zone\n}\n' "$port" >Corefile
env/bin/coredns -quiet &
server=$!
for _ in {1..300}; do (: </dev/tcp/127.0.0.1/$port) 2>/dev/null && break || sleep 0.1; done

output=$(env/bin/erl -noshell -eval '
    Count = fun(Name, Options) -> length(inet_res:lookup(Name, in, a, [{nameservers, [{{127,0,0,1}, '$port'}]} | Options])) end,
    io:format("lookup of 10 addresses: ~b~n", [Count("n10.test", [])]),
    io:format("lookup of 60 addresses: ~b~n", [Count("n60.test", [])]),
    io:format("lookup of 60 addresses with usevc: ~b~n", [Count("n60.test", [usevc])]),
    halt().')
echo "$output"
[[ $output == "$expected" ]]

#!/usr/bin/env bash
# HAProxy 2.6.12 of Debian 12: if ten SRV records have one target and different ports, only two servers get its
# address. The additional A record is used for one server, and the answer to a query of the target for one more.
# Each server gets the address if the response repeats the A record, although RFC 2181 (section 5) calls such copies
# meaningless. `resolve-opts allow-dup-ip` helps too.
#
# Output seen:
#     one A record: 2 of 10 servers have an address
#     repeated A record: 10 of 10 servers have an address
set -euo pipefail
if [[ ${1:-} != inside ]]; then
    work=$(mktemp -d)
    trap 'rm -rf "$work"' EXIT
    (cd "$work" && apt-get -qq download 'haproxy=2.6.12-1+deb12u4' liblua5.3-0 libopentracing-c-wrapper0 libopentracing1)
    for file in "$work"/*.deb; do dpkg-deb --extract "$file" "$work"; done
    output=$("$(dirname "$0")/../scripts/isolated.sh" bash "$0" inside "$work")
    echo "$output"
    [[ $output == "$(sed -n 's/^#     //p' "$0")" ]]
    exit
fi
cd "$2"
cat >haproxy.cfg <<'CFG'
global
    stats socket 127.0.0.1:9999
resolvers dns
    nameserver only 127.0.0.1:8600
    accepted_payload_size 8192
    timeout resolve 200ms
    timeout retry 200ms
listen web
    bind 127.0.0.1:8000
    server-template web 10 _web._tcp.example.test resolvers dns init-addr none
CFG
LD_LIBRARY_PATH=$(echo "$PWD"/usr/lib/*-linux-gnu) python3 - <<'PYTHON'
import socket, struct, subprocess, time

TARGET = b"\4host\7example\4test\0"

def record(name, kind, data):
    return name + struct.pack("!HHIH", kind, 1, 0, len(data)) + data

def respond(query, copies):
    question = query[12 : query.index(0, 12) + 5]
    name, kind = question[:-4], question[-3]
    address = record(TARGET, 1, socket.inet_aton("127.0.0.5"))
    services = [record(name, 33, struct.pack("!HHH", 1, 1, port) + TARGET) for port in range(8081, 8091)]
    answers, additionals = {33: (services, [address] * copies), 1: ([address], [])}.get(kind, ([], []))
    header = query[:2] + struct.pack("!HHHHH", 0x8400, 1, len(answers), 0, len(additionals))
    return header + question + b"".join(answers + additionals)

server = socket.socket(type=socket.SOCK_DGRAM)
server.bind(("127.0.0.1", 8600))
server.settimeout(30)
for label, copies in [("one A record", 1), ("repeated A record", 10)]:
    haproxy = subprocess.Popen(["usr/sbin/haproxy", "-q", "-f", "haproxy.cfg"])
    end = time.monotonic() + 15
    while time.monotonic() < end:
        query, client = server.recvfrom(4096)
        server.sendto(respond(query, copies), client)
    with socket.create_connection(("127.0.0.1", 9999)) as control:
        control.sendall(b"show servers state web\n")
        count = control.makefile().read().count(" 127.0.0.5 ")
    print(f"{label}: {count} of 10 servers have an address")
    haproxy.terminate()
    haproxy.wait()
PYTHON

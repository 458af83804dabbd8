#!/usr/bin/env bash
# Caddy 2.11.2: `grace_period` of `dynamic srv` is no upper limit. Each failed lookup begins it again, and NXDOMAIN
# counts as a failure. So a service whose last instance has left DNS keeps receiving requests.
#
# Output seen, with `grace_period 1s`, and without the option:
#
#     listed: 200 200
#     after 10 s of NXDOMAIN: 200 503
set -euo pipefail
if [[ ${1:-} != inside ]]; then
    work=$(mktemp -d)
    trap 'rm -rf "$work"' EXIT
    micromamba create --quiet --yes --root-prefix "$work/cache" --prefix "$work/env" --override-channels \
        --channel conda-forge caddy=2.11.2 coredns=1.8.4
    PATH=$work/env/bin:$PATH "$(dirname "$0")/../scripts/isolated.sh" bash "$0" inside "$work"
    exit
fi
cd "$2"
zone() { printf '@ 0 SOA ns admin %s 60 60 60 0\napp 0 A 127.0.0.1\n%b' "$1" "$2" >new && mv new zone; }
site() {
    printf ':%s {\nreverse_proxy {\ndynamic srv _%s._tcp.lab.test {\nresolvers 127.0.0.1:8600\nrefresh 200ms\n%s\n}\n' "$@"
    printf 'transport http {\nresolvers 127.0.0.1:8600\n}\n}\n}\n'
}
status() { curl --silent --noproxy '*' --output /dev/null --write-out '%{http_code}' "127.0.0.1:$1" || true; }
statuses() { echo "$(status 8001) $(status 8002)"; }
await() {
    for _ in {1..100}; do
        [[ $(statuses) != "$1" ]] || return 0
        sleep 0.2
    done
    echo "expected $1, but found $(statuses)" >&2
    exit 1
}

zone 1 '_a._tcp 0 SRV 1 1 8080 app\n_b._tcp 0 SRV 1 1 8080 app\n'
printf 'lab.test:8600 {\nfile zone {\nreload 200ms\n}\n}\n' >Corefile
{ printf ':8080 {\nrespond ok\n}\n'; site 8001 a 'grace_period 1s'; site 8002 b ''; } >Caddyfile
coredns &>/dev/null &
HOME=$PWD caddy run &>/dev/null &
await '200 200'
echo 'listed: 200 200'
zone 2 ''
await '200 503'
for _ in {1..10}; do sleep 1; statuses >/dev/null; done
await '200 503'
echo 'after 10 s of NXDOMAIN: 200 503'

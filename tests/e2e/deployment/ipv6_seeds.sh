# Checks which address a dual-stack machine announces. This script is root in new namespaces, and its argument is the
# program.
set -euo pipefail
PATH=$PATH:/usr/sbin:/sbin
program=$1
mount -t tmpfs tmpfs /run
cd /run
trap 'echo "line $LINENO failed"; cat log' ERR

await() {
    local end=$((SECONDS + 60))
    until "$@"; do ((SECONDS < end)) || return 1; sleep 0.1; done
}

# STATE SEEDS [OPTION]
start() {
    printf '%s\n' 'cluster = "c"' 'secret.file = "secret"' "seeds = [$2]" '[node]' 'service = "web"' "${3:-}" >cluster.toml
    : >log
    STATE_DIRECTORY=/run/$1 "$program" run --listen unix:/run/api 2>>log &
}

# ADDRESS
announces() {
    await grep --quiet 'cluster-host started' log
    kill $!
    wait $!
    grep --quiet "cluster-host started.*web@$1 " log
}

prefers_a_temporary_address() { [[ $(ip route get fdaa::1) != *"src fdaa::5 "* ]]; }

"$program" keygen secret
printf '%s\n' 'fdaa::1 six both' '172.19.0.1 both' >hosts
echo 'multi on' >host.conf
export RESOLV_HOST_CONF=/run/host.conf
mount --bind hosts /etc/hosts
ip link set lo up
ip link add eth0 type veth peer name other
ip link set eth0 up
ip link set other up
ip address add 172.19.0.2/29 dev eth0

# IPv6 arrives later than IPv4.
start late '"fdaa::1"'
await grep --quiet 'waiting for an address' log
ip address add fdbb::5/64 dev eth0 nodad
ip address add fdaa::5/64 dev eth0 nodad
announces fdaa::5

start named '"six"'
announces fdaa::5
start dual '"six", "both"'
announces 172.19.0.2

# A saved or configured address wins.
start dual '"six"'
announces 172.19.0.2
start named '"both"'
announces fdaa::5
start configured '"six"' 'interface = "172.19.0.0/16"'
announces 172.19.0.2

echo 2 >/proc/sys/net/ipv6/conf/eth0/use_tempaddr
ip address change fdaa::5/64 dev eth0 nodad mngtmpaddr
await prefers_a_temporary_address
start private '"six"'
announces fdaa::5

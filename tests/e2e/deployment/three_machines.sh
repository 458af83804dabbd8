# Runs the file of docs/guides/services.md unchanged on three machines, with two services on each. The daemons and the
# applications are unprivileged users. This script is root in new namespaces, and its argument is an installed prefix.
set -euo pipefail
PATH=$1/bin:/usr/bin:$PATH:/usr/sbin:/sbin
guide=$(dirname "$0")/../../../docs/guides/services.md
daemon='setpriv --reuid=12345 --regid=12345 --clear-groups'
application='setpriv --reuid=12346 --regid=12346 --groups=12345 env RUNTIME_DIRECTORY=/run/shop'
trap 'echo "line $LINENO failed"; tail -n 30 /mnt/*.log' ERR

# MACHINE COMMAND...
on() { nsenter --target "${machines[$1]}" --net --mount -- "${@:2}"; }
# PATTERN COMMAND...
prints() { "${@:2}" &>/mnt/last.log || true; grep --quiet --perl-regexp --null-data "$1" /mnt/last.log; }
await() {
    local end=$((SECONDS + 60))
    until prints "$@"; do ((SECONDS < end)) || return 1; sleep 0.2; done
}

file=$(awk '/^```/ && found { exit } found; /^```toml/ { found = 1 }' "$guide")
mount -t tmpfs -o mode=755 tmpfs /mnt
mkdir /mnt/{upper,work,site}
touch /mnt/site/health
mount -t overlay -o lowerdir=/etc,upperdir=/mnt/upper,workdir=/mnt/work overlay /etc
mkdir -p /etc/cluster-host
cluster-host keygen /mnt/secret
install -o 12345 -m 400 /mnt/secret /etc/cluster-host/
echo "$file" >/etc/cluster-host/cluster.toml
{ sed 's/"web"/"api"/; s/8080/8081/' <<<"$file"; printf '[api]\nlisten = "127.0.0.1:4444"\n'; } >/etc/cluster-host/api.toml

# Without a default route, there is no multicast, as in a cloud.
ip link add hub up type bridge
for machine in 1 2 3; do
    unshare --net --mount sleep infinity &
    machines[machine]=$!
    await sleep cat "/proc/$!/comm"
    ip link add "port$machine" up master hub type veth peer name eth0 netns $!
    on $machine sh -ec 'mount -t tmpfs -o mode=755 tmpfs /run
        install -d -o 12345 /run/cluster-host /run/cluster-host@api /run/state
        ip link set lo up; ip link set eth0 up
        ip link add docker0 up type bridge; ip address add 172.17.0.1/16 dev docker0'
    run="$daemon env STATE_DIRECTORY=/run/state cluster-host run --socket-group 12345"
    on $machine $run --config /etc/cluster-host/cluster.toml &>"/mnt/web$machine.log" &
    on $machine $run --config /etc/cluster-host/api.toml --instance api &>"/mnt/api$machine.log" &
    await 'waiting for an address' cat "/mnt/web$machine.log"
    on $machine ip address add "10.0.0.$machine/24" dev eth0
    for port in 8080 8081; do
        on $machine $application python3 -m http.server --directory /mnt/site $port &>/dev/null &
    done
done

for machine in 1 2 3; do
    for instance in '' '--instance api'; do
        await 'api +up +3 of 3.*\nweb +up +3 of 3' on $machine $application cluster-host services $instance
    done
done
await 'api@10.0.0.3 +up .* 10.0.0.3:8081 +\d+\.\d+\.\d+' on 1 $application cluster-host members
await '(?s)/etc/cluster-host/api.toml.*10.0.0.1:8081 accepts.*no check failed' on 1 $daemon cluster-host doctor --instance api
prints 'permission denied' on 1 setpriv --reuid=12347 --regid=12347 --clear-groups cluster-host members
prints 'Permission denied' on 1 $application cat /etc/cluster-host/secret

# The socket and the port work together.
for machine in 1 2 3; do on $machine $application cluster-host drain --instance api; done
await 'api +down +0 of 3.*\nweb +up +3 of 3' on 2 $application cluster-host services --api 127.0.0.1:4444
prints 'cluster_service_instances\{cluster="production",service="api",state="up"\} 0' on 2 curl --silent 127.0.0.1:4444/metrics

on 3 ip address add 192.0.2.3/24 dev eth0
{ sed '/^seeds/d' <<<"$file"; printf '[topologies.lan]\nstrategy = "authenticated_gossip"\n'; } >/mnt/multicast.toml
prints 'several addresses: 10.0.0.3 on eth0, 192.0.2.3 on eth0; .*interface = "10.0.0.0/24"' \
    on 3 cluster-host check --config /mnt/multicast.toml
on 3 cluster-host check --config /etc/cluster-host/cluster.toml

# A daemon with gossip over loopback starts on the seed, and a machine returns with a new address.
{ sed 's/"web"/"local"/' /mnt/multicast.toml; echo 'config.multicast_if = "127.0.0.1"'; } >/mnt/local.toml
on 2 $run --config /mnt/local.toml --listen unix:/run/state/local.sock &>/mnt/local.log &
await 'topology healthy' cat /mnt/local.log
on 1 sh -ec 'ip address flush dev eth0; ip address add 10.0.0.11/24 dev eth0'
await '(?s)address of the machine changed.*stopped' cat /mnt/web1.log
on 1 $run --config /etc/cluster-host/cluster.toml &>/mnt/moved.log &
await 'web@10.0.0.11 +up' on 3 cluster-host members

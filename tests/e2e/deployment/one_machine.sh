# Runs several services from one file, and the commands that are about the whole machine.
#
#     one_machine.sh PROGRAM
#
# It needs its own network, mount and process namespaces.
set -euo pipefail
PATH=$(dirname "$1"):$PATH
ip link set lo up
mount -t tmpfs -o mode=755 none /run
mkdir /run/home && cd /run/home
export HOME=$PWD
unset XDG_RUNTIME_DIR XDG_STATE_HOME
trap 'echo "line $LINENO failed"; tail -n 20 ./*.log' ERR

# PATTERN COMMAND...
prints() { "${@:2}" &> last.log || true; grep --quiet --perl-regexp --null-data -- "$1" last.log; }
await() {
    local end=$((SECONDS + 60))
    until prints "$@"; do ((SECONDS < end)) || return 1; sleep 0.1; done
}
# CODE COMMAND...
exits() { local code=0; "${@:2}" &> last.log || code=$?; ((code == $1)); }
leaving() { cluster-host members --state leaving | grep -o '^[a-z]*@' | tr -d '\n'; echo .; }

cluster-host keygen secret > /dev/null
cat > cluster.toml <<'EOF'
cluster = "production"
secret = { file = "secret" }
seeds = ["127.0.0.1"]
dns.listen = "172.17.0.1:8600"
api.listen = "127.0.0.1:4444"
node = { service = "web", port = 8080, interface = "lo" }
services.api = { port = "${API_PORT:-8081}", interface = "lo" }
services.exporter = { port = 9100, interface = "lo", check.exec = ["test", "-e", "/run/home/alive"] }
EOF
prints 'ok: 1 topology, services: api, exporter' cluster-host check --config cluster.toml

# `check` validates each table.
refused() { sed "$1" cluster.toml > bad.toml; prints "$2" cluster-host check --config bad.toml; exits 1 cluster-host check --config bad.toml; }
refused 's/9100/"x"/' 'bad.toml:8: services.exporter.port: '
refused 's/9100/8080, service = "web"/' 'services.exporter.port: \[node\] has the same port'
refused 's/services.api/services.web/' 'instance web already selects'

# The address for DNS comes late.
touch daemon.log
JOURNAL_STREAM=$(stat -c %d:%i daemon.log) cluster-host run --config cluster.toml 2>> daemon.log &
daemon=$!
await "doesn't have the address 172.17.0.1" cluster-host status
ip address add 172.17.0.1/16 dev lo label lo:1
await '8081' python3 -c 'import socket
query = b"\0\1\0\0\0\1\0\0\0\0\0\0\3api\7service\7cluster\10internal\0\0\41\0\1"
client = socket.socket(type=socket.SOCK_DGRAM); client.settimeout(1); client.sendto(query, ("172.17.0.1", 8600))
print(8081 if (8081).to_bytes(2, "big") in client.recv(999) else "none")'
ip address delete 172.17.0.1/16 dev lo

# The journal gets priorities, and a check that has never passed.
await '\n<4>libcluster\S+ node is not up .*its check fails' cat daemon.log
await 'exporter@127.0.0.1' curl --silent 'http://127.0.0.1:4444/v1/prometheus/targets?service=exporter'
touch alive
await 'this node: web\S+ is up\nthis node: api\S+ is up\nthis node: exporter\S+ is up' cluster-host status

# `status` shows a hold once.
cluster-host hold --reason disk
await '^api@exporter@web@\.' leaving
exits 1 cluster-host status
test "$(grep -cE 'held|draining|not up:' last.log)" = 1
cluster-host hold --cancel
prints 'can select: web, api, exporter' cluster-host drain --instance exprter
for command in drain ready attributes hold 'wait --members 1 --timeout 1s'; do
    # shellcheck disable=SC2086 # the words are arguments
    exits 1 cluster-host $command --instance exprter
    grep 'no service or daemon named exprter is running' last.log
done

prints "can't change at run time" cluster-host attributes service=db

# An error in one table doesn't keep another service from reloading. An empty file removes nothing.
cp cluster.toml good.toml
sed -i 's/9100/"x"/; s/port = "${API_PORT:-8081}"/port = 8082/' cluster.toml
await '127.0.0.1:8082' cluster-host services api
exits 1 cluster-host reload
prints 'services.exporter.port' cluster-host doctor
: > cluster.toml
exits 2 cluster-host reload
prints '127.0.0.1:9100' cluster-host services exporter

sed 's/production/staging/' good.toml > cluster.toml
prints 'restart' cluster-host reload

# A removed table takes its node with it.
sed '/^services.exporter/d' good.toml > cluster.toml
cluster-host reload
await '^(?s)(?!.*exporter@).*api@' cluster-host members

# A daemon that hangs may keep its old settings, so a deploy script must not carry on.
kill -STOP $daemon
exits 3 cluster-host reload
kill -CONT $daemon

# A hold that can't be saved takes effect, but fails.
mount -t tmpfs -o ro none .local
exits 1 cluster-host hold --instance api
exits 1 cluster-host hold
await '^api@web@\.' leaving
cluster-host hold --cancel
umount --lazy .local

# Without `[node]`, the commands refuse to guess.
kill $daemon && wait $daemon
sed -i '/^node/d' cluster.toml
cluster-host run --config cluster.toml 2> watcher.log &
await 'can select: api' cluster-host drain
exits 2 cluster-host attributes tags=canary

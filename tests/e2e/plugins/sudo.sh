#!/usr/bin/env bash
# Runs commands as root next to other users' files and daemons. Each script only notes the user ID that it runs with.
#
#     sudo.sh PROGRAM PLUGIN_WITH_EXEC THIRD_PARTY_PLUGIN
#
# It needs its own mount and process namespaces.
set -euo pipefail
mount -t tmpfs -o mode=755 none /run
mkdir -p /run/lab/{bin,lib/cluster-host/plugins,etc,empty} /run/lab/{daemon,alice} /run/cluster-host
install -m 755 "$1" /run/lab/bin/cluster-host
install -m 644 "$2" /run/lab/lib/cluster-host/plugins/
install -m 644 "$3" /run/lab/third.so
mkdir -m 700 /run/lab/private
mkdir -m 777 /run/lab/ran /run/lab/volume
chown 901:901 /run/cluster-host /run/lab/daemon
chown 902:902 /run/lab/alice
export PATH=/run/lab/bin:$PATH HOME=/run/lab/private
cd /run/lab/empty

printf '#!/bin/sh\ntouch /run/lab/ran/$(id -u)\necho "[]"\n' > /run/lab/list
chmod 755 /run/lab/list

# FILE OWNER
configure() {
    printf '[topologies.t]\nstrategy = "exec"\nconnect = "none"\nconfig = { command = ["/run/lab/list"], interval = "1h" }\n' > "$1"
    chown "$2" "$1"
}

# USER COMMAND...: the command must run the script as this user, and as no other.
runs_as() {
    rm -f /run/lab/ran/*
    cluster-host "${@:2}" > /run/lab/output 2>&1 || true
    [[ $(ls /run/lab/ran) == "$1" ]] || { echo "in $PWD, '${*:2}' ran as '$(ls /run/lab/ran)', not '$1'"; cat /run/lab/output; exit 1; }
}

# TEXT COMMAND...
refuses() {
    ! cluster-host "${@:2}" > /run/lab/output 2>&1 && grep -qF -- "$1" /run/lab/output ||
        { echo "in $PWD, '${*:2}' does not say '$1'"; cat /run/lab/output; exit 1; }
}

# USER ARGUMENT...
start() {
    rm -f /run/lab/ran/*
    HOME=/run/lab/daemon setpriv --reuid "$1" --regid "$1" --clear-groups cluster-host run "${@:2}" 2> /run/lab/log &
    until [[ -e /run/lab/ran/$1 ]] && cluster-host members > /dev/null 2>&1; do kill -0 $!; sleep 0.1; done
}

stop() { kill $! && wait $!; }

configure /run/lab/daemon/cluster.toml 901
configure /run/lab/alice/cluster.toml 902
configure /run/lab/etc/cluster.toml 0
configure /run/lab/private/next.toml 0
configure /run/lab/volume/cluster.toml 0

# Without a daemon, the file's owner decides.
runs_as 0 doctor --config /run/lab/etc/cluster.toml
runs_as 902 doctor --config /run/lab/alice/cluster.toml
(cd /run/lab/alice && runs_as 902 doctor)
(cd /run/lab/alice && refuses 'pass `--config cluster.toml`' plugins install)
(cd /run/lab/volume && refuses 'pass `--config cluster.toml`' doctor)

# With a daemon, its user does, even for a file that only root can read.
for file in /run/lab/daemon/cluster.toml /run/lab/etc/cluster.toml; do
    start 901 --config "$file"
    runs_as 901 doctor
    (cd /run/lab/alice && runs_as 901 doctor)
    runs_as 901 doctor --config /run/lab/private/next.toml
    runs_as 902 doctor --config /run/lab/alice/cluster.toml
    runs_as 901 discover exec --config '{ command = ["/run/lab/list"] }'
    cluster-host check --config "$file" 2>&1 | grep -q 'running as the user'
    cluster-host strategies exec 2>&1 > /dev/null | grep -q 'running as the user'
    cluster-host status > /run/lab/output || grep -q warning /run/lab/output
    stop
done

# `--api` names the daemon too.
CLUSTER_HOST_API=unix:/run/lab/daemon/api.sock start 901 --config /run/lab/etc/cluster.toml --listen unix:/run/lab/daemon/api.sock
runs_as 901 doctor --api unix:/run/lab/daemon/api.sock --config /run/lab/etc/cluster.toml
stop

# Root doesn't write where a daemon tells it to.
start 901 --config /run/lab/etc/cluster.toml --plugins /run/lab/lib/cluster-host/plugins --plugins /run/lab/daemon
refuses 'pass `--plugins /run/lab/daemon`' plugins install /run/lab/third.so
stop

# A daemon that runs as root is trusted, even on a volume that everyone can write to.
start 0 --config /run/lab/volume/cluster.toml
runs_as 0 doctor
cluster-host plugins install /run/lab/third.so
stop

#!/usr/bin/env bash
# Runs commands as root next to other users' files and daemons. Each script only notes who it is and what it can see.
#
#     sudo.sh PROGRAM PLUGIN_WITH_EXEC THIRD_PARTY_PLUGIN
#
# It needs its own mount and process namespaces.
set -euo pipefail
trap 'echo "line $LINENO failed"; cat /run/lab/output' ERR
umask 022
mount -t tmpfs -o mode=755 none /run
mkdir -p /run/lab/{bin,lib/cluster-host/plugins,etc,empty} /run/lab/{daemon,alice} /run/cluster-host
install -m 755 "$1" /run/lab/bin/cluster-host
install -m 644 "$2" /run/lab/lib/cluster-host/plugins/
install -m 644 "$3" /run/lab/third.so
cp -R /run/lab/lib/cluster-host/plugins /run/lab/copy
mkdir -m 700 /run/lab/private
mkdir -m 777 /run/lab/seen /run/lab/ran /run/lab/volume
chown 901:901 /run/cluster-host /run/lab/daemon
chown 902:902 /run/lab/alice
chmod 750 /run/lab/alice
export PATH=/run/lab/bin:$PATH HOME=/run/lab/private
cd /run/lab/empty

# The result must not depend on whether this machine has the package, or which other users it has.
echo root:x:0:0::/root:/bin/sh > /run/lab/passwd
echo root:x:0: > /run/lab/group
mount --bind /run/lab/passwd /etc/passwd
mount --bind /run/lab/group /etc/group
[[ ! -d /etc/cluster-host ]] || mount -t tmpfs -o mode=755 none /etc/cluster-host

cat > /run/lab/list <<'EOF'
#!/bin/sh
seen=/run/lab/seen/$(id -u)
tr '\0' '\n' 2> /dev/null < /proc/$PPID/environ > "$seen"
ls -l /proc/$PPID/fd >> "$seen" 2> /dev/null
(: < /dev/tty) 2> /dev/null && echo TERMINAL >> "$seen"
echo "groups $(id -G)" >> "$seen"
echo "parent $PPID" >> "$seen"
touch /run/lab/ran/$(id -u)
while [ -e /run/lab/slow ]; do sleep 0.1; done
echo "[]"
EOF
chmod 755 /run/lab/list

# FILE OWNER
configure() {
    echo 'cluster = "${NAMED_BY_FILE:-lab}"' > "$1"
    printf '[topologies.t]\nstrategy = "exec"\nconnect = "none"\nconfig = { command = ["/run/lab/list"], interval = "1h" }\n' >> "$1"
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

# Without a daemon or the package, root only acts on its own files.
runs_as 0 doctor --config /run/lab/etc/cluster.toml
(cd /run/lab/etc && runs_as 0 doctor)
echo 'unknown = 1' | refuses 'unknown key' check --config /dev/stdin
refuses 'without sudo' doctor --config /run/lab/alice/cluster.toml
for directory in alice volume; do
    (cd /run/lab/$directory && refuses 'without sudo' doctor)
    (cd /run/lab/$directory && refuses 'pass `--config cluster.toml`' run)
    (cd /run/lab/$directory && refuses 'root ignores ./cluster.toml' plugins install)
done

# With a daemon, its user does, even for a file that only root can read.
for file in /run/lab/daemon/cluster.toml /run/lab/etc/cluster.toml; do
    start 901 --config "$file"
    runs_as 901 doctor
    (cd /run/lab/alice && runs_as 901 doctor)
    runs_as 901 doctor --config /run/lab/private/next.toml
    runs_as 901 doctor --config /run/lab/alice/cluster.toml
    runs_as 901 doctor --config /run/lab/alice/cluster.toml --plugins /run/lab/copy
    cluster-host check --config /run/lab/alice/cluster.toml
    cat /run/lab/alice/cluster.toml | runs_as 901 doctor --config /dev/stdin
    runs_as 901 discover exec --config '{ command = ["/run/lab/list"] }'
    cluster-host check --config "$file" 2>&1 | grep 'running as the user'
    cluster-host strategies exec 2>&1 > /dev/null | grep 'running as the user'
    cluster-host status > /run/lab/output || grep -q warning /run/lab/output
    stop
done

# The other user gets the variables that root's files name, and nothing else of root's.
in_terminal() {
    rm -f /run/lab/seen/*
    NAMED_BY_FILE=lab UNRELATED=1 script --quiet --command "cluster-host $* 7< /run/lab/private" /dev/null > /run/lab/output < /dev/null
}
has_seen() { [[ $(grep -oE 'NAMED_BY_FILE|UNRELATED|TERMINAL|/dev/pts|/private' "/run/lab/seen/$1" | sort -u | wc -l) == "$2" ]]; }

# As a control, root itself sees all five.
in_terminal doctor --config /run/lab/etc/cluster.toml
has_seen 0 5

start 901 --config /run/lab/daemon/cluster.toml
in_terminal doctor
grep -q PATH /run/lab/seen/901
has_seen 901 0
in_terminal doctor --config /run/lab/alice/cluster.toml
grep -q NAMED_BY_FILE /run/lab/seen/901
has_seen 901 1

# Exit codes get through, and Ctrl-C ends the other user's process.
echo 'unknown = 1' > /run/lab/alice/wrong.toml
refuses 'wrong.toml:1: unknown' check --config /run/lab/alice/wrong.toml
rm -f /run/lab/ran/*
touch /run/lab/slow
(
    cluster-host discover exec --config '{ command = ["/run/lab/list"], timeout = "1h" }' --timeout 1h &
    until [[ -e /run/lab/ran/901 ]]; do kill -0 $!; sleep 0.1; done
    kill -INT $!
    wait $! || [[ $? == 130 ]]
)
timeout 60 tail --pid "$(sed -n 's/^parent //p' /run/lab/seen/901)" --follow /dev/null
rm /run/lab/slow

# Root follows its own links, but nobody else's.
ln -s /run/lab/etc /run/lab/by-root
ln -s /run/lab/etc /run/lab/volume/by-alice
ln -s /run/lab/etc/cluster.toml /run/lab/alice/link.toml
chown --no-dereference 902 /run/lab/volume/by-alice /run/lab/alice/link.toml
runs_as 901 doctor --config /run/lab/by-root/cluster.toml
for command in check doctor run 'plugins list' 'plugins install'; do
    refuses "root doesn't follow" $command --config /run/lab/alice/link.toml
    refuses "root doesn't follow" $command --config /run/lab/volume/by-alice/cluster.toml
done
stop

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

# If no daemon runs, root switches to the package's user, with its groups.
echo cluster-host:x:903:903::/nonexistent:/bin/false >> /etc/passwd
printf '%s\n' cluster-host:x:903: certificates:x:904:cluster-host >> /etc/group
runs_as 903 doctor --config /run/lab/alice/cluster.toml
grep -qx 'groups 903 904' /run/lab/seen/903
configure /run/lab/private/cluster.toml 0
(cd /run/lab/private && runs_as 903 doctor)
(cd /run/lab/alice && runs_as '' doctor)

# A plugin may belong to the program's owner, and be writable by a private group, unless that's the socket's group.
check=(check --config /run/lab/etc/cluster.toml --plugins /run/lab/copy)
chmod -R g+w /run/lab/copy
chown -R 903:903 /run/lab/copy
refuses 'group-writable' "${check[@]}"
chown -R 902:902 /run/lab/copy
refuses 'belongs to another user' "${check[@]}"
chown 902 /run/lab/bin/cluster-host
cluster-host "${check[@]}"
refuses 'group-writable' run "${check[@]:1}" --socket-group 902
echo bob:x:905:902::/nonexistent:/bin/false >> /etc/passwd
refuses 'group-writable' "${check[@]}"

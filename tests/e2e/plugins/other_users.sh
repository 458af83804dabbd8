#!/usr/bin/env bash
# Runs daemons and commands next to other users' files. The strategy's script only notes who has run it.
#
#     other_users.sh PROGRAM PLUGIN_WITH_EXEC THIRD_PARTY_PLUGIN
#
# It needs root, and its own mount and process namespaces.
set -euo pipefail
trap 'echo "line $LINENO failed"; cat /run/lab/output' ERR
umask 022
mount -t tmpfs -o mode=755 none /run
mkdir -p /run/lab/{bin,lib/cluster-host/plugins,etc,empty,daemon,alice} /run/cluster-host
install -m 755 "$1" /run/lab/bin/cluster-host
install -m 644 "$2" /run/lab/lib/cluster-host/plugins/
install -m 644 "$3" /run/lab/third.so
mkdir -m 700 /run/lab/private
mkdir -m 777 /run/lab/ran /run/lab/volume
chown 901:901 /run/cluster-host /run/lab/daemon
chown 902:902 /run/lab/alice
export PATH=/run/lab/bin:$PATH HOME=/run/lab/private
# The suggested commands pass on such variables.
unset CLUSTER_HOST_HOLD_FILE
cd /run/lab/empty

# The result must not depend on whether this machine has the package, or which other users it has.
echo root:x:0:0::/root:/bin/sh > /run/lab/passwd
echo root:x:0: > /run/lab/group
mount --bind /run/lab/passwd /etc/passwd
mount --bind /run/lab/group /etc/group
[[ ! -d /etc/cluster-host ]] || mount -t tmpfs -o mode=755 none /etc/cluster-host

cat > /run/lab/list <<'EOF'
#!/bin/sh
touch /run/lab/ran/$(id -u)
echo "[]"
EOF
chmod 755 /run/lab/list

# FILE OWNER
configure() {
    printf '[topologies.t]\nstrategy = "exec"\nconfig = { command = ["/run/lab/list"], interval = "1h" }\n' > "$1"
    chown "$2" "$1"
}

# DIRECTORY OWNER:GROUP DIRECTORY_MODE FILE_MODE: creates a config file that needs the third party's plugin beside it.
project() {
    mkdir -p "$1/plugins"
    cp /run/lab/third.so "$1/plugins/"
    printf '[topologies.t]\nstrategy = "fixed"\nconfig.nodes = ["a@h"]\n' > "$1/cluster.toml"
    chown -R "$2" "$1/plugins"
    chmod "$3" "$1/plugins"
    chmod "$4" "$1/plugins/third.so"
}

# USER COMMAND...
as() { HOME=/run/lab/daemon setpriv --reuid "$1" --regid "$1" --clear-groups "${@:2}"; }

# USER COMMAND...: the command must run the script as this user, and as no other.
runs_as() {
    rm -f /run/lab/ran/*
    "${@:2}" > /run/lab/output 2>&1 || true
    [[ $(ls /run/lab/ran) == "$1" ]] || { echo "in $PWD, '${*:2}' ran as '$(ls /run/lab/ran)', not '$1'"; cat /run/lab/output; exit 1; }
}

# TEXT COMMAND...: the command must fail with this text, without running the script.
refuses() {
    rm -f /run/lab/ran/*
    ! "${@:2}" > /run/lab/output 2>&1 && grep -qF -- "$1" /run/lab/output && [[ -z $(ls /run/lab/ran) ]] ||
        { echo "in $PWD, '${*:2}' does not say '$1'"; cat /run/lab/output; exit 1; }
}

# USER ARGUMENT...: starts a daemon in the user's own group, unless GROUP_OPTIONS has others for setpriv.
start() {
    # shellcheck disable=SC2086
    HOME=/run/lab/daemon setpriv --reuid "$1" ${GROUP_OPTIONS:---regid $1 --clear-groups} cluster-host run "${@:2}" 2> /run/lab/output &
    until cluster-host topologies 2> /dev/null | grep -q running; do kill -0 $!; sleep 0.1; done
}

stop() { kill $! && wait $!; }

# The daemon loads a plugin from a bind mount, an emptyDir, a volume with fsGroup and an image for OpenShift.
for layout in '1000:1000 755 644' '901:901 777 644' '0:2000 2775 664' '0:0 775 664'; do
    # shellcheck disable=SC2086
    project /run/lab/container $layout
    for user in 901 0; do
        start $user --config /run/lab/container/cluster.toml
        stop
    done
done

# The volume of a Kubernetes Secret is sticky, like /tmp. There, plugins/ has to belong to root, the daemon's user or the
# config's owner.
project /run/lab/secret 0:0 777 644
chmod 1777 /run/lab/secret
for owners in '0 0' '901 0' '902 902'; do
    chown "${owners% *}" /run/lab/secret/plugins
    chown "${owners#* }" /run/lab/secret/cluster.toml
    start 901 --config /run/lab/secret/cluster.toml
    stop
done
chown 0 /run/lab/secret/cluster.toml
refuses '/run/lab/secret/plugins was skipped' as 901 cluster-host run --config /run/lab/secret/cluster.toml

# That also goes for a directory that is replaced while the daemon runs.
chown 0 /run/lab/secret/plugins
start 901 --config /run/lab/secret/cluster.toml
chown 902 /run/lab/secret/plugins
refuses '/run/lab/secret/plugins was skipped' cluster-host reload
stop

# Root's commands don't take such a directory on a daemon's word either.
chown 0 /run/lab/secret/plugins
start 0 --config /run/lab/secret/cluster.toml
chown 902 /run/lab/secret/plugins
refuses 'plugins was skipped' cluster-host check --config /run/lab/secret/cluster.toml
refuses 'plugins was skipped' cluster-host strategies fixed
stop

configure /run/lab/alice/cluster.toml 902
configure /run/lab/etc/cluster.toml 0
configure /run/lab/volume/cluster.toml 0
project /run/lab/of-root 0:0 755 644
project /run/lab/foreign-directory 902:902 755 644
project /run/lab/foreign-file 0:0 755 666
project /run/lab/of-roots-group 0:0 775 664
project /run/lab/foreign-group 0:902 775 664

# Nobody picks up another user's ./cluster.toml without naming it.
cd /run/lab/alice
for user in 0 901; do
    refuses 'pass `--config cluster.toml`' as $user cluster-host run
    refuses 'pass `--config cluster.toml`' as $user cluster-host doctor
    as $user cluster-host strategies 2>&1 | grep 'ignoring cluster.toml'
    runs_as $user as $user cluster-host doctor --config cluster.toml
done
runs_as 902 as 902 cluster-host doctor
cd /run/lab/etc
runs_as 901 as 901 cluster-host doctor

# Without a daemon or the package, root refuses what it has found by itself if others can change it.
runs_as 0 cluster-host doctor
cd /run/lab/volume
refuses 'other users can write to /run/lab/volume' cluster-host doctor
cd /run/lab/empty
cluster-host check --config /run/lab/of-root/cluster.toml
cluster-host check --config /run/lab/of-roots-group/cluster.toml
for directory in /run/lab/foreign-{directory,file,group}; do
    refuses 'with --plugins' cluster-host check --config $directory/cluster.toml
    cluster-host check --config $directory/cluster.toml --plugins $directory/plugins
done

# A daemon that runs as root is trusted, even on a volume that everyone can write to.
cd /run/lab/volume
start 0
runs_as 0 cluster-host doctor
stop
cd /run/lab/empty

# COMMAND: checks root's commands where the daemon has a user of its own, whom COMMAND switches to.
check_root_next_to_user() {
    refuses "$1 /run/lab/bin/cluster-host doctor --config /run/lab/etc/cluster.toml" \
        cluster-host doctor --config /run/lab/etc/cluster.toml
    refuses "$1 /run/lab/bin/cluster-host discover exec --config '{ command = [\"/run/lab/list\"] }'" \
        cluster-host discover exec --config '{ command = ["/run/lab/list"] }'

    # A draft that only root can read is fine, and so is a plugin that only root can change.
    install -m 600 /run/lab/of-root/cluster.toml /run/lab/private/next.toml
    cluster-host check --config /run/lab/private/next.toml --plugins /run/lab/of-root/plugins
    cluster-host strategies exec > /dev/null

    for plugins in /run/lab/foreign-{directory,file}/plugins; do
        refuses "$1" cluster-host check --config /run/lab/private/next.toml --plugins $plugins
        refuses "$1" cluster-host strategies fixed --plugins $plugins
        cluster-host plugins list --plugins $plugins | grep 'third.so: plugin-faulty'
    done
}

# The daemon's user has no name here, as in a container.
start 901 --config /run/lab/etc/cluster.toml
check_root_next_to_user 'sudo setpriv --reuid 901 --regid 901 --clear-groups'

# The printed command works.
refuses sudo cluster-host doctor
runs_as 901 sh -c "$(sed -n 's/^sudo //p' /run/lab/output)"
stop

# Root's group may change a plugin, unless the daemon is in it.
start 901 --config /run/lab/etc/cluster.toml
cluster-host check --config /run/lab/of-roots-group/cluster.toml
stop
for groups in '--regid 0 --clear-groups' '--regid 901 --groups 0'; do
    GROUP_OPTIONS=$groups start 901 --config /run/lab/etc/cluster.toml
    refuses 'other users can write' cluster-host check --config /run/lab/of-roots-group/cluster.toml
    stop
done

# No other user runs a plugin just because a daemon says that it's in its directory.
project /run/lab/daemon 901:901 755 644
start 901 --config /run/lab/daemon/cluster.toml --socket-group 901
refuses 'belongs to another user' cluster-host strategies fixed
refuses 'belongs to another user' setpriv --reuid 902 --regid 902 --groups 901 cluster-host strategies fixed
stop

echo cluster-host:x:903:903::/nonexistent:/bin/false >> /etc/passwd
check_root_next_to_user 'sudo -u cluster-host'

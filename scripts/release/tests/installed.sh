#!/usr/bin/env bash
# Tests the Debian package: installs, uses, upgrades and removes it.
# scripts/release/dist-test.sh runs this in a container with systemd.
set -euo pipefail
export LC_ALL=C DEBIAN_FRONTEND=noninteractive PAGER=cat SYSTEMD_COLORS=0
deb=$1
config=/etc/cluster-host/cluster.toml
plugins=/usr/lib/cluster-host/plugins

step() { echo "--- $*"; }
fail() {
    echo "failed: $*"
    systemctl status cluster-host --no-pager --full || true
    journalctl --unit cluster-host --no-pager --lines 40 || true
    exit 1
}
property() { systemctl show cluster-host --property "$1" --value; }
equal() { [[ $2 == "$3" ]] || fail "$1 is \"$2\", not \"$3\""; }
# Waits until a command succeeds.
wait_until() {
    local what=$1 attempts=300
    shift
    until "$@" >/dev/null 2>&1; do
        ((attempts-- > 0)) || fail "not within 60 s: $what"
        sleep 0.2
    done
}
# Lists all files, except those that any installation or service changes.
inventory() {
    find /etc /usr /var /run -xdev \( -path /var/lib/dpkg -o -path /var/log -o -path /run/systemd -o -path /var/cache -o -path /run/log \
        -o -path /run/udev -o -path /var/lib/systemd -o -path /var/tmp -o -path /run/lock -o -path /etc/systemd/system/cluster-host.service.d \) \
        -prune -o -print | sort
}

step "an upgrade doesn't skip 0.3 while a table's unit is enabled"
inventory >/tmp/before
mkdir -p /tmp/former/DEBIAN
printf 'Package: cluster-host\nVersion: 0.2.0-1\nArchitecture: all\nMaintainer: none\nDescription: a test\n' >/tmp/former/DEBIAN/control
dpkg-deb --build /tmp/former
dpkg --install /tmp/former.deb
table_unit=/etc/systemd/system/multi-user.target.wants/cluster-host@web.service
ln -s /usr/lib/systemd/system/cluster-host@.service "$table_unit"
if dpkg --install "$deb" 2>/tmp/refusal; then fail "the upgrade has skipped 0.3"; fi
grep --quiet cluster-host@web.service /tmp/refusal || fail "the error doesn't name the unit"
equal package "$(dpkg-query --show --showformat '${Version} ${db:Status-Status}' cluster-host)" "0.2.0-1 installed"
rm "$table_unit"
dpkg --purge cluster-host

step "install: the service starts without topologies"
dpkg --install "$deb"
equal state "$(property ActiveState)/$(property SubState)" active/running
equal enabled "$(systemctl is-enabled cluster-host)" enabled
equal status "$(property StatusText)" "0 of 0 members up"
cluster-host members --json | grep --quiet '"members":\[\]' || fail "root cannot use the API"
cluster-host check --config "$config" --plugins "$plugins"
man --where cluster-host-run | grep --quiet cluster-host-run.1 || fail "the manual page is missing"
[[ -e /usr/share/bash-completion/completions/cluster-host ]] || fail "the completions are missing"

step "the service has its own user and no privileges"
pid=$(property MainPID)
fact() { awk -v name="$2:" '$1 == name { print $2 }' "/proc/$1/status"; }
equal user "$(ps -o user= -p "$pid")" cluster-host
equal capabilities "$(fact "$pid" CapBnd)" 0000000000000000
equal seccomp "$(fact "$pid" Seccomp)" 2
equal no-new-privileges "$(fact "$pid" NoNewPrivs)" 1
equal state-directory "$(stat -c %a /var/lib/cluster-host/)" 711
equal socket "$(stat -c '%U %a' /run/cluster-host/cluster-host.sock)" "cluster-host 660"
writes() {
    nsenter --target "$pid" --mount -- setpriv --reuid "$(fact "$pid" Uid)" --regid "$(fact "$pid" Gid)" --clear-groups -- \
        touch "$1" 2>/dev/null
}
for directory in /etc/cluster-host /usr/lib/cluster-host/plugins /var/lib /run; do
    if writes "$directory/probe"; then fail "the service can write to $directory"; fi
done
writes /var/lib/cluster-host/probe || fail "the service cannot write to its state directory"
rm /var/lib/cluster-host/probe

step "one daemon runs a table and a file, and applications can use its socket"
cp "$config" /tmp/empty.toml
ip link add eth0 up type bridge
ip address add 10.0.0.2/24 dev eth0
ip route add default dev eth0
cluster-host keygen /tmp/secret
install -o cluster-host -m 400 /tmp/secret /etc/cluster-host/
sed -n '/^# cluster =/,/^# port/ { s/^# \?//p }' /tmp/empty.toml | sed 's/^.node.$/[services.web]/' >"$config"
systemctl restart cluster-host
mkdir /etc/cluster-host/cluster.services
echo 'port = 8081' >/etc/cluster-host/cluster.services/mail.toml
application() { RUNTIME_DIRECTORY=/run/shop setpriv --reuid=12345 --regid=12345 --groups=cluster-host -- "$@"; }
has_service() { application cluster-host services | grep --quiet "$1"; }
wait_until "the table's service is up" has_service 'web  *up'
wait_until "the file's service is up" has_service 'mail  *up'
application cluster-host drain --instance mail
wait_until "the file's service drains" has_service 'mail  *down'
has_service 'web  *up' || fail "the drain has affected the other service"
if application cat /etc/cluster-host/secret &>/dev/null; then fail "an application can read the secret"; fi
rm -r /etc/cluster-host/cluster.services

step "a second daemon needs a config file of its own"
systemctl start cluster-host@web
equal "state of a table's unit" "$(systemctl show cluster-host@web --property ActiveState --value)" inactive
sed 's/^.services.web./[node]/; s/"web"/"api"/; s/8080/8081/' "$config" >/etc/cluster-host/api.toml
systemctl enable --now cluster-host@api
wait_until "the second daemon's node is up" has_service 'api  *up'
application cluster-host drain --instance api
wait_until "the second daemon's node drains" has_service 'api  *down'
cp /tmp/empty.toml "$config"

step "shipped plugins run in the daemon and in their own processes"
cat >>"$config" <<'EOF'
[node]
name = "a@127.0.0.1"
[topologies.inside]
strategy = "gossip"
config = { multicast_if = "127.0.0.1", port = 45901 }
connect = "none"
[topologies.apart]
strategy = "gossip"
config = { multicast_if = "127.0.0.1", port = 45902 }
connect = "none"
opts = { isolation = "process" }
EOF
systemctl restart cluster-host
running() { [[ $(cluster-host topologies | grep --count --word-regexp running) == 2 ]]; }
wait_until "both topologies run" running
pid=$(property MainPID)
apart=$(pgrep --parent "$pid") || fail "there is no plugin process"
equal "user of the plugin process" "$(ps -o user= -p "$apart")" cluster-host
equal "seccomp of the plugin process" "$(fact "$apart" Seccomp)" 2
is_status() { [[ $(property StatusText) == "$1" ]]; }
wait_until "the status has the members" is_status "1 of 1 members up"

step "reload"
sed -i 's/topologies.inside/topologies.within/' "$config"
systemctl reload cluster-host
reloaded() { cluster-host topologies | grep --quiet within; }
wait_until "the topology has the new name" reloaded
equal "process ID" "$(property MainPID)" "$pid"
cp "$config" /tmp/good.toml
echo 'nonsense = 1' >>"$config"
systemctl reload cluster-host
refused() { [[ $(property StatusText) == "reload refused, configuration unchanged: "* ]]; }
wait_until "the status has the error" refused
equal state "$(property ActiveState)/$(property SubState)" active/running
cp /tmp/good.toml "$config"

step "the restarts so far have killed no plugin process"
[[ $(journalctl --unit cluster-host) != *"ended with signal: 15"* ]] || fail "systemd has sent SIGTERM to a plugin process"
for unit in cluster-host cluster-host@api; do
    equal "KillMode of $unit" "$(systemctl show "$unit" --property KillMode --value)" mixed
done

step "watchdog: systemd restarts a frozen daemon"
mkdir -p /etc/systemd/system/cluster-host.service.d
printf '[Service]\nWatchdogSec=2s\nTimeoutAbortSec=1s\n' >/etc/systemd/system/cluster-host.service.d/watchdog.conf
systemctl daemon-reload
systemctl restart cluster-host
pid=$(property MainPID)
kill -STOP "$pid"
again() { [[ $(property NRestarts) == 1 && $(property ActiveState) == active && $(property MainPID) != "$pid" ]]; }
wait_until "systemd starts another process" again
journalctl --unit cluster-host --no-pager | grep --quiet 'Watchdog timeout' || fail "the log has no watchdog timeout"
wait_until "both topologies run again" running

step "an invalid configuration causes no restarts"
echo 'nonsense = 1' >>"$config"
if systemctl restart cluster-host; then fail "the service starts with an invalid configuration"; fi
equal "exit code" "$(property ExecMainStatus)" 2
equal state "$(property ActiveState)" failed
cp /tmp/good.toml "$config"
systemctl start cluster-host

step "stop"
systemctl stop cluster-host
equal result "$(property Result)/$(property ActiveState)" success/inactive
[[ ! -e /run/cluster-host ]] || fail "/run/cluster-host still exists"
systemctl start cluster-host

step "upgrade: the configuration stays, and the service restarts"
pid=$(property MainPID) second=$(systemctl show cluster-host@api --property MainPID --value)
dpkg --install "$deb"
cmp "$config" /tmp/good.toml || fail "the configuration was changed"
equal state "$(property ActiveState)" active
[[ $(property MainPID) != "$pid" ]] || fail "the old process still runs"
[[ ! -e /proc/$second ]] || fail "the old process of the second daemon still runs"

step "rollback: services that failed with the other version run again"
rm /usr/bin/cluster-host
printf '#!/bin/sh\nexit 2\n' | install /dev/stdin /usr/bin/cluster-host
for unit in cluster-host cluster-host@api; do
    if systemctl restart "$unit"; then fail "$unit starts with a program that fails"; fi
done
dpkg --install "$deb"
for unit in cluster-host cluster-host@api; do
    equal "state of $unit" "$(systemctl is-active "$unit")" active
done

step "remove and purge: no file stays"
dpkg --remove cluster-host
if systemctl is-active --quiet cluster-host cluster-host@api; then fail "a service still runs"; fi
[[ -e $config ]] || fail "removing the package deleted the configuration"
rm /etc/cluster-host/{secret,api.toml}
dpkg --purge cluster-host
inventory >/tmp/after
diff /tmp/before /tmp/after || fail "the files differ from before the installation"
echo "--- all steps passed"

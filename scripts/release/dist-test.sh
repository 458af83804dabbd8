#!/usr/bin/env bash
# Tests the files in dist/ as root, in namespaces without a network. scripts/release/tests/ contains the tests.
#
#     scripts/release/dist-test.sh [PATTERN]   with a pattern, runs only the tests in Python whose name contains it
set -euo pipefail
cd "$(dirname "$0")/../.."
real=$(realpath -m "${CARGO_TARGET_DIR:-target}/real")
PATH=$real/servers/bin:$PATH:/usr/sbin:/sbin:$real/buildah/bin

if ((EUID != 0)); then
    exec sudo -n -- env "PATH=$PATH" "LD_LIBRARY_PATH=${LD_LIBRARY_PATH:-}" "ERL_AFLAGS=${ERL_AFLAGS:-}" "$0" "$@"
fi
if [[ ${1-} != --mounted ]]; then
    unshare --net --mount --pid --fork --kill-child --mount-proc -- bash -ec 'mount -t tmpfs tmpfs /run; ip link set lo up; "$@"; exit' \
        isolated python3 -B -m unittest discover --verbose --start-directory scripts/release/tests -k "${1:-*}"
    (($# == 0)) || exit 0
    scratch=$(mktemp -d)
    trap 'rmdir "$scratch"' EXIT
    unshare --mount --propagation private -- "$0" --mounted "$scratch"
    exit
fi

# The Debian package runs in a container with systemd. The container uses the files of this machine, and
# cannot change them. The following commands run in a mount namespace, so that all mounts are removed at the
# end.
scratch=$2
mount -t tmpfs -o mode=755 tmpfs "$scratch"
mkdir "$scratch"/{upper,work,root}
mount -t overlay overlay -o "lowerdir=/,upperdir=$scratch/upper,workdir=$scratch/work" "$scratch/root"
root=$scratch/root
mkdir -p "$root/opt/packaging"
cp dist/cluster-host_*_"$(dpkg --print-architecture)".deb "$root/opt/packaging/cluster-host.deb"
cp scripts/release/tests/installed.sh "$root/opt/packaging/"
echo uninitialized >"$root/etc/machine-id"
# Packages may start services in the container, even if a policy forbids this on the machine.
rm -f "$root/usr/sbin/policy-rc.d"
cat >"$root/etc/systemd/system/packaging.service" <<'EOF'
[Unit]
After=systemd-journald.service
SuccessAction=exit
FailureAction=exit
FailureActionExitStatus=1
[Service]
Type=oneshot
TimeoutStartSec=10min
ExecStart=/opt/packaging/installed.sh /opt/packaging/cluster-host.deb
StandardOutput=file:/opt/packaging/output
StandardError=inherit
EOF
ended=0
systemd-nspawn --quiet --directory="$root" --private-network --register=no --keep-unit --console=pipe --boot -- \
    systemd.unit=packaging.service systemd.show_status=no systemd.log_level=err \
    </dev/null >"$scratch/console" 2>&1 || ended=$?
cat "$root/opt/packaging/output" || cat "$scratch/console"
exit "$ended"

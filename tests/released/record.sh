#!/usr/bin/env bash
# Records a release's state directories, the description of its API and its options. Needs jq and user namespaces.
#
#     tests/released/record.sh COMMIT PROGRAM    PROGRAM is that commit's target/debug/cluster-host
set -euo pipefail
if (($$ != 1)); then
    # The daemons get their own ports, and their own /run for the sockets. None of them outlives this script.
    # shellcheck disable=SC2016 # the inner shell expands this
    exec unshare --user --map-root-user --net --mount --pid --fork --kill-child --mount-proc \
        sh -ec 'PATH=$PATH:/usr/sbin:/sbin ip link set lo up; mount -t tmpfs -o mode=755 tmpfs /run; exec "$@"' sh bash "$0" "$@"
fi

program=$(realpath "${2:?usage: $0 COMMIT PROGRAM}")
cd "$(dirname "$0")"
commit=$(git rev-parse --short=8 "$1^{commit}")
if [[ -e state/$commit ]]; then
    echo "error: state/$commit is already recorded, and a release's state never changes" >&2
    exit 1
fi

work=/run/recording
recorded=$work/recorded
mkdir -p $work/bin $recorded/{node,services,held-machine}
ln -s "$program" $work/bin/cluster-host
export PATH=$work/bin:$PATH
unset STATE_DIRECTORY RUNTIME_DIRECTORY XDG_RUNTIME_DIR CLUSTER_HOST_API

# NAME: starts a daemon with the config on standard input, and an empty state home.
start() {
    export XDG_STATE_HOME=$work/$1
    install -m 644 /dev/stdin "$work/$1.toml"
    cluster-host run --config "$work/$1.toml" &
}

stop() {
    # shellcheck disable=SC2046 # one argument for each process
    kill $(jobs -p)
    wait
}

export NODES=$work/nodes.json
echo '[{"name": "a@10.0.0.1", "addresses": ["10.0.0.1:80"], "attributes": {"zone": "us"}}, "b@10.0.0.2"]' >$NODES
start node <cluster.toml
cluster-host wait --members 3
cluster-host attributes version=7
cluster-host drain
stop
cp $work/node/cluster-host/shop-*/journal $recorded/node/

seeds=$'cluster = "shop"\nsecret = "the secret of the tests"\nseeds = ["127.0.0.1"]'
start services < <(echo "$seeds" && cat services.toml)
cluster-host wait --members 5
cluster-host drain --instance web
cluster-host attributes --instance api version=2
cluster-host hold --instance jobs --reason backup
cluster-host hold --instance db --reason restore
stop
cp -R $work/services/cluster-host/. $recorded/services/

start held-machine < <(echo "$seeds" && cat services.toml)
cluster-host wait --members 5
cluster-host hold --reason kernel
stop
cp -R $work/held-machine/cluster-host/. $recorded/held-machine/

# Locks have no content.
find $recorded -type f -empty -delete
cp -R $recorded "state/$commit"
git show "$commit:cluster-host/src/cli/options/options.txt" >options.txt
git show "$commit:cluster-host/src/api/openapi.json" |
    jq --compact-output '{components, paths} | walk(if type == "object" then del(.description, .summary | strings) else . end)' >openapi.json

#!/usr/bin/env bash
# Runs a command in namespaces with only a loopback interface. All of its processes end with it.
#
#     scripts/isolated.sh COMMAND...
exec unshare --user --map-root-user --net --mount --pid --fork --kill-child --mount-proc -- \
    bash -c 'PATH=$PATH:/usr/sbin:/sbin ip link set lo up && "$@"; exit' isolated "$@"

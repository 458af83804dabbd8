#!/bin/sh
# Prints the block for CoreDNS's Corefile that forwards a namespace's names to its watchers:
#
#     stub-zone.sh NAMESPACE
#
# When one watcher fails, CoreDNS asks the other. For a short while, some lookups then take 2 s, so the clients'
# resolver needs a longer timeout than that. glibc's default of 5 s is enough.
set -eu
namespace=${1:?usage: stub-zone.sh NAMESPACE}

upstreams=
for service in watcher-0 watcher-1; do
    address=$(kubectl --namespace "$namespace" get service "$service" --output 'jsonpath={.spec.clusterIP}')
    case $address in *:*) address="[$address]" ;; esac
    upstreams="$upstreams $address:8600"
done

# The block has no `cache`, which would keep a dead pod's address for at least 5 s.
cat <<BLOCK
$namespace.cluster.internal:53 {
    errors
    forward .$upstreams {
        max_fails 1
    }
}
BLOCK

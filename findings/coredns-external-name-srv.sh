#!/usr/bin/env bash
# CoreDNS 1.8.4 with Kubernetes 1.34.3: an ExternalName that points to a headless Service is an alias only in answers
# with addresses. A query for SRV returns neither the alias nor the SRV records of the target, and no error.
#
# Output seen:
#
#     pods SRV: NOERROR SRV
#     alias A: NOERROR CNAME A
#     alias SRV: NOERROR
set -euo pipefail
if [[ ${1:-} != inside ]]; then
    work=$(mktemp -d)
    trap 'rm -rf "$work"' EXIT
    micromamba create --quiet --yes --root-prefix "$work/cache" --prefix "$work/env" --override-channels \
        --channel conda-forge kubernetes-server=1.34.3 etcd=3.4.16 coredns=1.8.4 python=3.12 dnspython=2.7.0
    PATH=$work/env/bin:$PATH "$(dirname "$0")/../scripts/isolated.sh" bash "$0" inside "$work"
    exit
fi
cd "$2"
openssl genrsa -out accounts.key 2048 2>/dev/null
echo token,admin,1,system:masters >tokens.csv
etcd --data-dir etcd >etcd.log 2>&1 &
kube-apiserver --etcd-servers http://127.0.0.1:2379 --cert-dir certificates --token-auth-file tokens.csv \
    --service-account-key-file accounts.key --service-account-signing-key-file accounts.key --service-account-issuer test \
    --service-cluster-ip-range 10.96.0.0/24 --advertise-address 192.0.2.1 >api.log 2>&1 &

api() {
    curl --silent --fail --insecure --noproxy '*' --output /dev/null --header 'Authorization: Bearer token' \
        --header 'Content-Type: application/json' "https://127.0.0.1:6443/$1" ${2:+--data "$2"}
}
until api readyz && api api/v1/namespaces/default; do ((SECONDS < 120)) || exit 1; sleep 0.5; done
api api/v1/namespaces/default/services '{"metadata": {"name": "pods"}, "spec": {"clusterIP": "None", "ports": [{"port": 80}]}}'
api apis/discovery.k8s.io/v1/namespaces/default/endpointslices '{"addressType": "IPv4", "ports": [{"port": 80, "name": ""}],
    "metadata": {"name": "pods", "labels": {"kubernetes.io/service-name": "pods"}}, "endpoints": [{"addresses": ["10.1.0.2"]}]}'
api api/v1/namespaces/default/services \
    '{"metadata": {"name": "alias"}, "spec": {"type": "ExternalName", "externalName": "pods.default.svc.cluster.local"}}'

cat >kubeconfig <<'JSON'
{"apiVersion": "v1", "kind": "Config", "current-context": "test", "users": [{"name": "test", "user": {"token": "token"}}],
 "clusters": [{"name": "test", "cluster": {"server": "https://127.0.0.1:6443", "insecure-skip-tls-verify": true}}],
 "contexts": [{"name": "test", "context": {"cluster": "test", "user": "test"}}]}
JSON
printf '.:53 {\n  bind 127.0.0.1\n  kubernetes cluster.local {\n    kubeconfig kubeconfig test\n  }\n}\n' >Corefile
coredns >coredns.log 2>&1 &

query() {
    python - "$@" <<'PYTHON'
import sys, dns.message, dns.query
name, kind = sys.argv[1:]
answer = dns.query.udp(dns.message.make_query(f"{name}.default.svc.cluster.local.", kind), "127.0.0.1", timeout=1)
print(f"{name} {kind}:", answer.rcode().name, *(records.rdtype.name for records in answer.answer))
PYTHON
}
until [[ $(query pods A 2>/dev/null) == *'NOERROR A' ]]; do ((SECONDS < 180)) || exit 1; sleep 0.5; done
seen=$(query pods SRV && query alias A && query alias SRV)
echo "$seen"
[[ $seen == $'pods SRV: NOERROR SRV\nalias A: NOERROR CNAME A\nalias SRV: NOERROR' ]]

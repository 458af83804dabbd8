#!/usr/bin/env bash
# Nomad 1.11.3: the list of a service contains an instance whose check fails, and no field shows the failure.
# The request accepts Consul's parameter `passing`, and ignores it. See also hashicorp/nomad#15603.
#
# Output seen:
#
#     check: failure
#     listed ports: [9]
#     fields: Address AllocID CreateIndex Datacenter ID JobID ModifyIndex Namespace NodeID Port ServiceName Tags
set -euo pipefail
if [[ ${1:-} != inside ]]; then
    work=$(mktemp -d)
    trap 'rm -rf "$work"' EXIT
    micromamba create --quiet --yes --root-prefix "$work/cache" --prefix "$work/env" --override-channels \
        --channel conda-forge nomad=1.11.3
    PATH=$work/env/bin:$PATH "$(dirname "$0")/../scripts/isolated.sh" bash "$0" inside "$work"
    exit
fi
cd "$2"
cat >agent.hcl <<'HCL'
client {
  cpu_total_compute = 4000
  options = { "fingerprint.denylist" = "env_aws,env_gce,env_azure,env_digitalocean" }
}
HCL
cat >job.hcl <<'HCL'
job "shop" {
  group "shop" {
    network {
      port "closed" { static = 9 }
    }
    service {
      name     = "shop"
      provider = "nomad"
      port     = "closed"
      check {
        type     = "tcp"
        interval = "1s"
        timeout  = "1s"
      }
    }
    task "shop" {
      driver = "raw_exec"
      config {
        command = "sleep"
        args    = ["infinity"]
      }
    }
  }
}
HCL
# As root, Nomad would create cgroups on the machine.
unshare --map-user=1000 --map-group=1000 nomad agent -dev -config=agent.hcl -data-dir="$PWD/data" >log &
until grep --quiet --no-messages 'node registration complete' log; do kill -0 $!; sleep 0.2; done
nomad job run -detach job.hcl >/dev/null 2>&1
api() { curl --silent "127.0.0.1:4646/v1/$1"; }
for _ in {1..300}; do
    check=$(api "allocation/$(api service/shop | jq -r '.[0].AllocID')/checks" | jq -r '.[].Status' 2>/dev/null) || true
    [[ $check != failure ]] || break
    sleep 0.2
done
list=$(api 'service/shop?passing=true')
diff - <(printf 'check: %s\nlisted ports: %s\nfields: %s\n' "$check" "$(jq -c 'map(.Port)' <<<"$list")" \
    "$(jq -r '.[0] | keys | join(" ")' <<<"$list")" | tee /dev/stderr) <<'SEEN'
check: failure
listed ports: [9]
fields: Address AllocID CreateIndex Datacenter ID JobID ModifyIndex Namespace NodeID Port ServiceName Tags
SEEN

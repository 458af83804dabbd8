"""Test suites and benchmarks that run real programs on networks of Linux namespaces.

Each suite's make target installs its tools and puts them on the PATH. To see a suite's options, run
`python3 -B -m tests.lab.SUITE --help` from the repository's root.

suite          make targets                          subject
deploys        bench                                 Erlang connections in a rolling deploy, next to libcluster's rule
detector       test-networks, bench-detector, bench  the failure detector under network faults, next to Serf and memberlist
docker         test-docker                           the Compose example and the image, on Docker and Swarm
failover       test-failover                         Erlang connections to a node that its source has dropped
fixed_servers  test-servers, bench                   HAProxy with our DNS, next to a fixed server list
library        test-library, bench                   the Rust library's examples, and the library next to chitchat
load           faults, bench                         what clients cost a daemon with 5,000 members
machines       test-machines                         the guides, on three machines with a real systemd
many_nodes     bench                                 hundreds of library nodes in one process, next to an earlier commit
netsplits      test-netsplits                        `disconnect_after` with real Erlang nodes
pods           test-pods, bench                      deploy/kubernetes on a real control plane
proxies        bench                                 how soon DNS and HAProxy follow a failure, next to Consul
stable_names   test-stable-names                     etcd and NATS with stable names, next to a list of addresses
state          faults, bench                         slow disks, crashes, and what an old daemon costs
upgrade        test-upgrade                          rolling upgrades and rollbacks

The other modules are the building blocks that the suites share.
"""

from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
DETECTOR_PORT = 7950

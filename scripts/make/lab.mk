# The Python suites in tests/lab, which run real programs on networks of Linux namespaces. `make lab SUITE=NAME` runs the
# rule lab-NAME, and `make lab` lists the descriptions of those rules, including the ones in the other files.

LAB := python3 -B -m tests.lab
DEBUG_BUILD := --program "$(TARGET)/debug/cluster-host-bare" --plugins "$(TARGET)/debug-plugins"

# Cargo puts the plugins next to its procedural macros. A daemon that has to examine all those files can take so long to
# restart that the others report it as down.
.PHONY: debug-plugins
debug-plugins: debug
	mkdir -p "$(TARGET)/debug-plugins"
	install --compare --mode=644 "$(TARGET)"/debug/deps/libstrategy_{gossip,epmd,dns,k8s,postgres,basic,docker}.so "$(TARGET)/debug-plugins/"

define LIST_SUITES
echo 'Run a suite with `make lab SUITE=NAME`, or several with SUITE="NAME NAME". Those in tests/lab take OPTIONS=--help.'; \
awk -F ':.*#: ' '/^lab-[a-z0-9-]+:.*#: / { printf "  %-20s %s\n", substr($$1, 5), $$2 }' $(MAKEFILE_LIST) | sort
endef

.PHONY: lab
lab: $(SUITE:%=lab-%) ## Run a suite with real networks, servers or tools, or list the suites. Options: SUITE, OPTIONS
ifndef SUITE
	@$(LIST_SUITES)
endif

lab-%:
	@{ echo "error: there is no suite named '$*'"; $(LIST_SUITES); } >&2; exit 2

.PHONY: lab-checks
lab-checks: plugins setup-tests #: 256 checks of each kind through a restart, with and without half of them hanging
	$(WITH) namespaces ip nft python3 openssl -- $(LAB).checks $(OPTIONS)

.PHONY: lab-containers
lab-containers: debug-plugins setup-real #: The guide to containers, with real systemd, Docker and Podman. Needs root, Debian 12 and micromamba
	scripts/setup/tests.sh containers
	PATH=$(REAL_SERVERS):$$PATH $(WITH) root ip python3 -- $(LAB).containers $(DEBUG_BUILD) --tools "$(TARGET)/real" $(OPTIONS)

.PHONY: lab-detector
lab-detector: plugins setup-bench #: Measure the failure detector next to Serf and memberlist
	$(BUILD_BUNDLE)
	python3 -B -m benches.detector --program "$(PROGRAM)" --bundle "$(BUNDLE)" $(OPTIONS)

.PHONY: lab-docker
lab-docker: debug setup-tests #: The Compose example on Docker and Swarm. Needs root, Debian 12 and micromamba
	scripts/setup/tests.sh docker
	$(WITH) root ip python3 -- $(LAB).docker --program "$(TARGET)/debug/cluster-host-bare" --tools "$(TARGET)/real" $(OPTIONS)

.PHONY: lab-failover
lab-failover: debug setup-real #: Erlang's failover when a source drops a node, next to libcluster's rule. Needs micromamba
	PATH=$(REAL_BEAM):$(REAL_SERVERS):$$PATH $(WITH) namespaces ip nft python3 openssl -- $(LAB).failover $(OPTIONS)

.PHONY: lab-fixed-servers
lab-fixed-servers: debug-plugins setup-real #: HAProxy with our DNS, next to a fixed server list. Needs micromamba
	$(WITH) namespaces ip nft python3 -- $(LAB).fixed_servers $(DEBUG_BUILD) $(OPTIONS)

.PHONY: lab-languages
lab-languages: debug-plugins setup-tests #: Elixir, Rust and Python services in one cluster, installed from git as in the guide. Needs Prometheus
	scripts/setup/tests.sh languages
	cd examples/languages/rust && rustfmt --check --edition 2024 src/main.rs
	$(WITH) namespaces ip nft python3 erlang elixir -- $(LAB).languages $(DEBUG_BUILD) --directory "$(TARGET)/languages" $(OPTIONS)

.PHONY: lab-library
lab-library: library-build setup-tests #: The Rust library's examples, through restarts and dead machines
	cd examples && $(CARGO) fmt --check
	$(CARGO) check --manifest-path examples/tonic/Cargo.toml --target-dir "$(TARGET)/library"
	$(WITH) namespaces ip nft python3 -- $(LAB).library cache --programs "$(TARGET)/library/debug" $(OPTIONS)
	$(WITH) namespaces ip nft python3 -- $(LAB).library ractor --programs "$(TARGET)/library/debug" $(OPTIONS)

# These programs have their own Cargo workspace, so the other checks do not include them.
.PHONY: library-build
library-build:
	$(CARGO) build --manifest-path examples/Cargo.toml --target-dir "$(TARGET)/library"

.PHONY: lab-load
lab-load: debug-plugins setup-tests #: A daemon with 5,000 members, whose clients must not delay its failure detector
	$(WITH) namespaces ip python3 -- $(LAB).load $(DEBUG_BUILD) $(OPTIONS)

.PHONY: lab-machines
lab-machines: debug-plugins setup-tests #: The guides, on three machines with a real systemd. Needs root and Debian 12
	scripts/setup/tests.sh machines
	$(WITH) root ip python3 -- $(LAB).machines $(DEBUG_BUILD) --packages "$(TARGET)/machines" $(OPTIONS)

.PHONY: lab-netsplits
lab-netsplits: OPTIONS ?= --runs 1 --variants tcp tls delay dns custom
lab-netsplits: debug setup-real #: `disconnect_after` with real Erlang nodes under traffic. Needs micromamba
	PATH=$(REAL_BEAM):$(REAL_SERVERS):$$PATH $(WITH) namespaces ip nft python3 openssl -- $(LAB).netsplits $(OPTIONS)

.PHONY: lab-networks
lab-networks: debug-plugins setup-test-all #: The failure detector and gossip under the faults of real networks
	$(WITH) namespaces ip nft python3 faketime -- $(LAB).detector $(DEBUG_BUILD) $(OPTIONS)

.PHONY: lab-pods
lab-pods: debug-plugins setup-real #: deploy/kubernetes on a real control plane, through rollouts and power losses. Needs micromamba
	PATH=$(REAL_BEAM):$(REAL_SERVERS):$$PATH $(WITH) namespaces ip nft python3 openssl -- scripts/isolated.sh \
	    $(LAB).pods $(DEBUG_BUILD) --bundle "$(DEBUG_BUNDLE)" --directory "$(TARGET)/pods" $(OPTIONS)

.PHONY: lab-stable-names
lab-stable-names: debug setup-real #: etcd and NATS with the guide's stable names. Needs micromamba
	PATH=$(REAL_SERVERS):$$PATH $(WITH) namespaces ip nft python3 -- scripts/isolated.sh \
	    $(LAB).stable_names --program "$(TARGET)/debug/cluster-host-bare" $(OPTIONS)

.PHONY: lab-state
lab-state: debug-plugins setup-tests #: The state directory on slow disks, and through crashes
	$(WITH) namespaces ip python3 -- $(LAB).state $(DEBUG_BUILD) $(OPTIONS)

# The commit of 0.3.0. `make semver` compares with it too.
LAST_RELEASE := 0952e3c7
UPGRADE_FROM ?= $(LAST_RELEASE)
UPGRADE := $(TARGET)/upgrade

.PHONY: lab-upgrade
lab-upgrade: upgrade-source debug setup-real #: Rolling upgrades from the last release or from UPGRADE_FROM=COMMIT, and rollbacks. Needs micromamba
	$(CARGO) build --locked --manifest-path "$(UPGRADE)/source/Cargo.toml" --target-dir "$(UPGRADE)/build" \
	    --package 'cluster-host*'
	$(WITH) erlang elixir -- tests/lab/upgrade/install.sh "$(UPGRADE)/source" "$(UPGRADE)/build/debug" "$(UPGRADE)/old"
	$(WITH) erlang elixir -- tests/lab/upgrade/install.sh . "$(TARGET)/debug" "$(UPGRADE)/new"
	$(WITH) namespaces ip nft python3 erlang -- $(LAB).upgrade "$(UPGRADE)" $(OPTIONS)

.PHONY: upgrade-source
upgrade-source:
	@git cat-file -e '$(UPGRADE_FROM)^{commit}' 2>/dev/null || \
	    { echo "error: this clone has no commit '$(UPGRADE_FROM)'; check UPGRADE_FROM, or fetch the commit" >&2; exit 2; }
	mkdir -p "$(UPGRADE)/source"
	GIT_INDEX_FILE="$$TARGET_ROOT/upgrade/source/.index" git --work-tree "$(UPGRADE)/source" read-tree --reset -u '$(UPGRADE_FROM)'

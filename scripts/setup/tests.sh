#!/usr/bin/env bash
# Provides the packages that a set of tests needs:
#
#     scripts/setup/tests.sh                     for `make test`: unpacks missing tools below target/, without root
#     scripts/setup/tests.sh real                for `make lab`: installs servers of conda-forge below target/
#     scripts/setup/tests.sh SET                 for the other sets, and for `linker`: installs missing packages, with root or sudo
set -euo pipefail
cd "$(dirname "$0")/../.."
source scripts/tools.sh

# PACKAGE...: unpacks packages and their missing dependencies. apt uses its own lists, so the system does not
# change.
unpack() {
    local state=$tools/apt file new
    local apt=(apt-get -qq -o "Dir::State::Lists=$state/lists" -o "Dir::Cache=$state" -o Debug::NoLocking=1
        -o "APT::Sandbox::User=$(id -un)" -o Acquire::Languages=none -c "$state/apt.conf")
    mkdir -p "$state"/{lists,archives}/partial
    printf '#clear APT::Update::%s;\n' Pre-Invoke Post-Invoke Post-Invoke-Success >"$state/apt.conf"
    "${apt[@]}" update || return
    # Upgrades have the installed version in brackets. A second version of a system library would break other
    # programs.
    readarray -t new < <("${apt[@]}" install --simulate --no-install-recommends "$@" |
        awk '$1 == "Inst" && $3 !~ /^\[/ { print $2 }')
    ((${#new[@]} > 0)) && (cd "$state" && "${apt[@]}" download "${new[@]}") || return
    for file in "$state"/*.deb; do dpkg-deb --extract "$file" "$tools" || return; done
    rm -r "$state"
    # Debian's two start scripts of Erlang have a fixed directory, so make them derive it from their own path. A node
    # starts its peers with the one in erts-*.
    # shellcheck disable=SC2016 # the start script expands this
    local own_directory='ROOTDIR=$(realpath "$0"); ROOTDIR=${ROOTDIR%/lib/erlang/*}/lib/erlang'
    for file in "$tools"/usr/lib/erlang/{,erts-*/}bin/erl; do
        [[ ! -e $file ]] || sed -i "s|ROOTDIR=/usr/lib/erlang|$own_directory|" "$file"
    done
}

# PACKAGE...: installs the packages that are missing. Their servers are neither started nor enabled, because
# the tests start their own. README.policy-rc.d of init-system-helpers describes the first part.
install_packages() {
    local package missing=()
    for package in "$@"; do
        [[ $(dpkg-query --show --showformat='${db:Status-Status}' "$package" 2>&1) == installed ]] || missing+=("$package")
    done
    ((${#missing[@]} > 0)) || return 0
    as_root=(env)
    ((EUID == 0)) || as_root=(sudo -n env)
    if ! "${as_root[@]}" apt-get update -qq; then
        echo "error: cannot install the Debian packages of these tests; run as root: apt-get install ${missing[*]}" >&2
        exit 1
    fi
    policy=/usr/sbin/policy-rc.d
    if [[ ! -e $policy && ! -L $policy ]]; then
        trap '"${as_root[@]}" rm -f "$policy"' EXIT
        printf '#!/bin/sh\nexit 101\n' | "${as_root[@]}" install /dev/stdin "$policy"
    fi
    "${as_root[@]}" DEBIAN_FRONTEND=noninteractive apt-get install -qq --no-install-recommends "${missing[@]}"
    for package in "${missing[@]}"; do
        if [[ -e /lib/systemd/system/$package.service ]] && has systemctl; then
            "${as_root[@]}" systemctl disable "$package.service" || true
        fi
    done
}

# NAME PACKAGE...: creates the environment target/real/NAME with packages of conda-forge, unless it already
# has them.
conda_environment() {
    local prefix=${tools%/*}/real/$1
    shift
    [[ ! -e $prefix/packages || $(<"$prefix/packages") != "$*" ]] || return 0
    if ! has micromamba; then
        echo "error: these tests need micromamba; see https://mamba.readthedocs.io for its installation" >&2
        exit 1
    fi
    rm -rf "$prefix"
    micromamba create --quiet --yes --root-prefix "${prefix%/*}/.cache" --prefix "$prefix" --override-channels \
        --channel conda-forge "$@"
    echo "$*" >"$prefix/packages"
}

# DIRECTORY PACKAGE...: unpacks packages with all of their dependencies, whether or not this machine has them.
unpack_system() {
    local root=$1 file
    shift
    [[ ! -e $root/packages || $(<"$root/packages") != "$*" ]] || return 0
    rm -rf "$root"
    mkdir -p "$root/archives/partial"
    apt-get update -qq
    apt-get install -qq --download-only --no-install-recommends -o Dir::State::status=/dev/null \
        -o Dir::Cache::archives="$root/archives" -o APT::Sandbox::User=root "$@"
    for file in "$root"/archives/*.deb; do dpkg-deb --extract "$file" "$root"; done
    rm -r "$root/archives"
    echo "$*" >"$root/packages"
}

# Installs the clients that docs/guides/python-node.md uses in target/sse-clients, unless they are already there.
sse_clients() {
    local prefix=${CARGO_TARGET_DIR:-target}/sse-clients
    # eventsource 4 needs a newer Node than Debian 12's.
    local python=(httpx==0.28.1 httpx-sse==0.4.3) node=eventsource@3.0.7
    [[ ! -e $prefix/packages || $(<"$prefix/packages") != "${python[*]} $node" ]] || return 0
    rm -rf "$prefix"
    python3 -m venv "$prefix/venv"
    "$prefix/venv/bin/pip" install --quiet --disable-pip-version-check --target "$prefix/python" "${python[@]}"
    npm install --loglevel=error --no-audit --no-fund --ignore-scripts --prefix "$prefix" "$node"
    echo "${python[*]} $node" >"$prefix/packages"
}

# Installs Node and the checkers of the web page's scripts in target/real/javascript, unless they are already there.
javascript_checkers() {
    local prefix=${tools%/*}/real/javascript
    local checkers=(eslint@10.17.0 @eslint/js@10.0.1 typescript@5.9.3 openapi-typescript@7.13.0)
    # ESLint needs a newer Node than Debian 12's.
    conda_environment javascript nodejs=24.16.0
    [[ ! -e $prefix/checkers || $(<"$prefix/checkers") != "${checkers[*]}" ]] || return 0
    PATH=$prefix/bin:$PATH npm install --loglevel=error --no-audit --no-fund --ignore-scripts --global --prefix "$prefix" \
        "${checkers[@]}"
    echo "${checkers[*]}" >"$prefix/checkers"
}

case ${1:-test} in
test)
    missing=()
    for need in "${!packages[@]}"; do
        has "$need" || read -ra missing <<<"${missing[*]} ${packages[$need]}"
    done
    if ((${#missing[@]} > 0)) && has apt-get; then
        echo "Unpacking in $tools: ${missing[*]}"
        unpack "${missing[@]}" || echo "warning: cannot download these packages; their tests are skipped" >&2
    fi
    ;;
# rustc-web is a second compiler, for one test. It does not replace the compiler on the PATH.
all)
    install_packages bind9-dnsutils g++ git chromium chromium-driver prometheus postgresql pgbouncer redis-server gunicorn python3-uvicorn python3-httpx nodejs \
        mariadb-server-core mariadb-client man-db fish zsh systemd binutils python3-venv rustc-web rebar3 libfaketime wireguard-go wireguard-tools
    # Other builds of Node include npm, and conflict with Debian's.
    has npm || install_packages npm
    sse_clients
    ;;
real)
    conda_environment servers kubernetes-server=1.34.3 etcd=3.4.16 coredns=1.8.4 nomad=1.11.3 consul=1.7.3
    conda_environment kubectl kubernetes-client=1.34.3
    conda_environment nginx nginx=1.31.1
    conda_environment caddy caddy=2.11.2
    # conda-forge has none of these.
    { has haproxy && has dnsmasq && has unbound; } || unpack haproxy dnsmasq-base unbound
    has nats-server || unpack nats-server
    conda_environment python python=3.12 pip
    "${tools%/*}/real/python/bin/pip" install --quiet --root-user-action=ignore openapi-python-client==0.29.1
    conda_environment beam erlang=29.0.1 elixir=1.19.5 gleam=1.14.0 postgresql=17
    conda_environment postgres postgresql=18.6
    ;;
# The linker, the static glibc and the emulator of `make dist`, for the architecture in ARCH.
linker)
    case ${ARCH:-$(uname -m)} in
    "$(uname -m)") install_packages gcc libc6-dev python3-venv ;;
    aarch64) install_packages gcc-aarch64-linux-gnu libc6-dev-arm64-cross python3-venv qemu-user-static ;;
    x86_64) install_packages gcc-x86-64-linux-gnu libc6-dev-amd64-cross python3-venv qemu-user-static ;;
    esac
    ;;
dist)
    [[ $(uname -m) == x86_64 ]] && foreign=arm64 || foreign=amd64
    install_packages binutils "libc6-$foreign-cross" lintian man-db netavark postgresql qemu-user-static systemd systemd-container
    # The Buildah of Debian 12 does not define TARGETARCH for FROM. The newer version requires netavark.
    conda_environment buildah buildah=1.43.0
    ;;
# Installed here, these servers would take over their ports and /etc/resolv.conf. So only the lab installs them.
machines)
    install_packages dbus dnsmasq-base jq procps systemd systemd-container
    mkdir -p "${tools%/*}/machines/partial"
    apt-get install --download-only --yes --quiet --no-install-recommends -o Dir::Cache::archives="${tools%/*}/machines" \
        etcd-client etcd-server nats-server nginx systemd-resolved
    ;;
# Installed, Docker would start a service and change the firewall. The other two directories become base images.
docker)
    real=${tools%/*}/real
    install_packages binutils
    unpack_system "$real/docker" docker.io
    unpack_system "$real/minimal-image" libc6 libgcc-s1
    unpack_system "$real/python-image" bash bind9-dnsutils coreutils curl dash grep mawk passwd python3 python3-pip sed util-linux
    [[ -d $real/python-image/wheels ]] || python3 -m pip download --quiet --disable-pip-version-check \
        --dest "$real/python-image/wheels" gunicorn==23.0.0 httpx==0.28.1 httpx-sse==0.4.3
    conda_environment compose docker-compose=5.5
    ;;
containers)
    scripts/setup/tests.sh docker
    install_packages dbus mariadb-client procps systemd systemd-container
    unpack_system "${tools%/*}/real/podman" podman
    unpack_system "${tools%/*}/real/mariadb-image" bash coreutils dash grep hostname mariadb-server sed
    ;;
faults) install_packages libfaketime postgresql pgbouncer patroni python3-etcd etcd-server ;;
workflows) conda_environment workflows actionlint=1.7.12 shellcheck=0.11.0 ;;
docs) conda_environment docs mdbook=0.5.2 ;;
ruff) conda_environment ruff ruff=0.16.9 ;;
javascript) javascript_checkers ;;
deny) conda_environment deny cargo-deny=0.19.0 ;;
bench)
    install_packages serf nftables iproute2 elixir python3 libfaketime gunicorn python3-uvicorn nodejs \
        golang-go golang-github-hashicorp-memberlist-dev valgrind
    ;;
languages) install_packages binutils erlang-inets git prometheus ;;
fuzz) install_packages g++ ;;
memcheck) install_packages valgrind ;;
windows) install_packages gcc-mingw-w64-x86-64-win32 python3-venv wine wine64 ;;
*) echo "error: $1 is not a set of tests; use real, all, containers, docker, dist, linker, workflows, docs, ruff, javascript, deny, faults, languages, fuzz, memcheck, windows or bench" >&2 && exit 2 ;;
esac

#!/usr/bin/env bash
# Installs the Debian packages that `make test` needs, or with the argument `all` those of `make test-all`. If a package
# cannot be installed, the error names it. With the argument `fuzz`, installs only the packages of `make fuzz`.
# The argument `faults` adds the packages of `make faults`.
set -euo pipefail
cd "$(dirname "$0")/.."
PATH=$PATH:/usr/sbin:/sbin

# Commands, each with its Debian package.
needed=(
    unshare:util-linux nsenter:util-linux setpriv:util-linux mount:mount
    script:bsdutils
    ip:iproute2
    nft:nftables
    escript:erlang-base erlc:erlang-base epmd:erlang-base
    elixir:elixir mix:elixir
    openssl:openssl
    curl:curl
    jq:jq
    knotd:knot knotc:knot
    minisign:minisign
    pgbouncer:pgbouncer
    redis-server:redis-server
    chromium:chromium chromedriver:chromium-driver
    prometheus:prometheus promtool:prometheus
    python3:python3
    systemd-analyze:systemd
)
set=${1:-test}
if [[ $set == all ]]; then
    needed+=(
        man:man-db fish:fish zsh:zsh
        systemd-nspawn:systemd-container
        dpkg-shlibdeps:dpkg-dev objcopy:binutils lintian:lintian
        # A second compiler, for one test. It does not replace the one on the PATH.
        /usr/bin/rustc:rustc-web
    )
elif [[ $set == fuzz ]]; then
    needed=(c++:g++ python3:python3)
fi

# NAME...: prevents that Debian starts these servers when they are installed, and at each boot. The tests start their
# own.
#
# systemd does not start a masked unit. Without systemd, policy-rc.d prevents the start during the installation (see
# README.policy-rc.d of init-system-helpers). Servers that are already installed are not changed.
keep_stopped() {
    local name unit
    for name in "$@"; do
        unit=/etc/systemd/system/$name.service
        if [[ ! -e $unit && ! -L $unit ]]; then
            "${as_root[@]}" mkdir -p "${unit%/*}"
            "${as_root[@]}" ln -s /dev/null "$unit"
            echo "Masked $name.service, so that it does not start. To use it, run: systemctl unmask $name"
        fi
    done
    policy=/usr/sbin/policy-rc.d
    if [[ ! -e $policy && ! -L $policy ]]; then
        trap '"${as_root[@]}" rm -f "$policy"' EXIT
        printf '#!/bin/sh\ncase " %s " in *" $1 "*) exit 101 ;; esac\n' "$*" | "${as_root[@]}" tee "$policy" >/dev/null
        "${as_root[@]}" chmod 755 "$policy"
    fi
}

missing_packages() {
    local entry
    for entry in "${needed[@]}"; do
        command -v "${entry%%:*}" >/dev/null || echo "${entry#*:}"
    done
    [[ $set != fuzz ]] || return 0
    # The programs of PostgreSQL are not in the PATH.
    compgen -G '/usr/lib/postgresql/*/bin/initdb' >/dev/null || echo postgresql
    # Debian has these Erlang libraries in separate packages.
    local library
    for library in crypto ssl; do
        if ! command -v erl >/dev/null ||
            ! erl -noshell -eval "halt(case code:which($library) of non_existing -> 1; _ -> 0 end)." &>/dev/null; then
            echo "erlang-$library"
        fi
    done
    if [[ $set == all ]]; then
        python3 -c 'import ensurepip, venv' 2>/dev/null || echo python3-venv
    fi
    if [[ $set == faults ]]; then
        compgen -G '/usr/lib/*/faketime/libfaketimeMT.so.1' >/dev/null || echo libfaketime
    fi
}

readarray -t missing < <(missing_packages | sort -u)
if ((${#missing[@]} > 0)); then
    echo "missing packages: ${missing[*]}"
    as_root=()
    if ((EUID != 0)); then
        as_root=(sudo -n)
        if ! command -v sudo >/dev/null || ! sudo -n true 2>/dev/null; then
            echo "error: cannot install packages without root; run as root: apt-get install ${missing[*]}" >&2
            exit 1
        fi
    fi
    if ! command -v apt-get >/dev/null; then
        echo "error: apt-get is missing; install the content of these Debian packages another way: ${missing[*]}" >&2
        exit 1
    fi
    servers=()
    for server in knot pgbouncer postgresql prometheus redis-server; do
        if [[ " ${missing[*]} " == *" $server "* ]]; then
            servers+=("$server")
        fi
    done
    if ((${#servers[@]} > 0)); then
        keep_stopped "${servers[@]}"
    fi
    "${as_root[@]}" apt-get update --quiet
    DEBIAN_FRONTEND=noninteractive "${as_root[@]}" apt-get install --yes --quiet --no-install-recommends "${missing[@]}"
    readarray -t missing < <(missing_packages | sort -u)
    if ((${#missing[@]} > 0)); then
        echo "error: still missing: ${missing[*]}" >&2
        exit 1
    fi
fi

[[ $set != fuzz ]] || exit 0

if ! unshare --user --map-root-user --net --mount true 2>/dev/null && ! unshare --net --mount true 2>/dev/null; then
    echo "error: the tests cannot create network namespaces. Do one of these:" >&2
    echo "       - run the tests as root" >&2
    echo "       - allow user namespaces: sysctl kernel.unprivileged_userns_clone=1," >&2
    echo "         on Ubuntu sysctl kernel.apparmor_restrict_unprivileged_userns=0" >&2
    echo "       - start the container with --privileged" >&2
    exit 1
fi

echo "All packages that the tests need are installed."

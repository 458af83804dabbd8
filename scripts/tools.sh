# Tools and permissions that tests need. scripts/with-tools.sh and scripts/setup/tests.sh include this file.

# Debian packages that are unpacked here are available to the tests, but are not installed.
tools=$(realpath -m "${CARGO_TARGET_DIR:-target}/tools")
export PATH=$PATH:/usr/sbin:/sbin:$tools/usr/bin:$tools/usr/sbin:$tools/bin:$tools/sbin
libraries=lib/$(uname -m)-linux-gnu
export LD_LIBRARY_PATH=${LD_LIBRARY_PATH:+$LD_LIBRARY_PATH:}$tools/usr/$libraries:$tools/$libraries

# The needs of tests, each with its Debian packages.
declare -A packages=(
    [curl]=curl [elixir]=elixir [erlang]='erlang-base erlang-crypto erlang-ssl' [ip]=iproute2 [jq]=jq [knotd]=knot
    [make]=make [nft]=nftables [openssl]=openssl [python3]=python3
    [c++]='' [faketime]='' [namespaces]='' [net_admin]='' [root]=''
)

# NEED: whether this machine has a tool or a permission.
has() {
    case $1 in
    faketime) compgen -G '/usr/lib*/faketime/libfaketimeMT.so.1' || compgen -G '/usr/lib/*/faketime/libfaketimeMT.so.1' ;;
    erlang) erl -noshell -eval 'halt(case code:which(ssl) of non_existing -> 1; _ -> 0 end).' ;;
    namespaces) unshare --user --map-root-user --net --mount --pid --fork --mount-proc mount -t tmpfs tmpfs /run ;;
    # Bit 12 is CAP_NET_ADMIN, which newer kernels require for a filter on a TCP socket.
    net_admin) ((0x$(awk '$1 == "CapEff:" { print $2 }' /proc/self/status) >> 12 & 1)) ;;
    # Root of a user namespace cannot become another user.
    root) setpriv --reuid=12345 --regid=12345 --clear-groups true ;;
    *) command -v "$1" ;;
    esac </dev/null &>/dev/null
}

# NEED: prints how to provide a tool or a permission.
fix() {
    case $1 in
    namespaces)
        echo "start the container with --privileged, or allow user namespaces: sysctl kernel.unprivileged_userns_clone=1," \
            "on Ubuntu kernel.apparmor_restrict_unprivileged_userns=0"
        ;;
    c++) echo "install a C++ compiler (on Debian: apt-get install g++)" ;;
    faketime) echo "install libfaketime (on Debian: apt-get install libfaketime)" ;;
    net_admin) echo "run the tests as root, in a container with --cap-add NET_ADMIN" ;;
    root) echo "run the tests as root" ;;
    *) echo "install $1 (on Debian: apt-get install ${packages[$1]})" ;;
    esac
}

# Prepares the commands of README.md: Cargo, make, and two machines with an Elixir release in /opt/shop.

# Each page starts after `make install`, and `make test` runs the demo. So only the existence of the target is
# checked.
make() { command make --directory "$GUIDE_SOURCE" --dry-run "$@" > /dev/null; }

# `cargo install` would take minutes, so this only checks that the line names our repository and a crate with a program.
cargo() {
    if [[ $1 != install ]]; then
        command cargo "$@"
        return
    fi
    grep -qxF "repository = \"${*: -2:1}\"" "$GUIDE_SOURCE/Cargo.toml"
    grep -A1 -xF '[[bin]]' "$GUIDE_SOURCE/${*: -1}/Cargo.toml" | grep -qxF 'name = "cluster-host"'
}

# This machine is 10.0.0.1, and the other one is 10.0.0.2.
mkdir /run/netns
ip netns add other
ip link add eth0 type veth peer name eth0 netns other
ip address add 10.0.0.1/24 dev eth0
ip link set eth0 up
ip route add default dev eth0
ip -n other address add 10.0.0.2/24 dev eth0
ip -n other link set lo up
ip -n other link set eth0 up
ip -n other route add default dev eth0

# A new application with the code from README.md.
source "$GUIDE_SOURCE/tests/e2e/guide/git_dependency.sh"
mix new shop --sup
added() { sed '1,/^```elixir$/d; /^```$/,$d' "$GUIDE_SOURCE/README.md"; }
sed -i '/defp deps do/,/^  end/d; $d' shop/mix.exs
(added | grep 'defp deps'; echo end) >> shop/mix.exs
sed -i '/children = \[/,/^    \]/d' shop/lib/shop/application.ex
sed -i '/def start/r /dev/stdin' shop/lib/shop/application.ex < <(added | sed -n '/children/,$p')
mount -t tmpfs tmpfs /opt
(cd shop && mix deps.get && MIX_ENV=prod mix release --quiet --path /opt/shop)

# The commands of README.md on the other machine.
(
    export RELEASE_DISTRIBUTION=name RELEASE_NODE=shop@10.0.0.2 RELEASE_COOKIE=the-same-on-all-machines RELEASE_TMP=/run/other
    ip netns exec other /opt/shop/bin/shop daemon
)

# The reader starts in a checkout, and sets this variable there. This one keeps the page from writing to the real
# target/, and the installed files stand in for those of `make demo`.
unset CLUSTER_HOST_SDK
install -d ~/checkout/target/debug/deps
ln -s "$GUIDE_SOURCE/crates" ~/checkout/
cp ~/.local/bin/cluster-host ~/checkout/target/debug/
cp ~/.local/lib/cluster-host/plugins/libstrategy_gossip.so ~/checkout/target/debug/deps/
cd ~/checkout

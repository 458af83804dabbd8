# Prepares the commands of README.md: Cargo, make, and a checkout in which `make demo` has run.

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

# The installed files stand in for those of `make demo`.
install -d ~/checkout/target/debug/deps
cp ~/.local/bin/cluster-host ~/checkout/target/debug/
cp ~/.local/lib/cluster-host/plugins/libstrategy_gossip.so ~/checkout/target/debug/deps/
cd ~/checkout

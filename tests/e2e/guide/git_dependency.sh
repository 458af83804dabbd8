# Lets Mix fetch the package from the project's address, without a network or a build of the daemon.

git init --quiet ~/.repository
cp -R "$GUIDE_SOURCE/elixir" ~/.repository/
git -C ~/.repository add .
git -C ~/.repository -c user.name=test -c user.email=test@example.org commit --quiet --message package

repository=$(sed -n 's/^repository = "\(.*\)"$/\1/p' "$GUIDE_SOURCE/Cargo.toml")
git config --global "url.$HOME/.repository.insteadOf" "$repository"
export CLUSTER_HOST_PROGRAM=$GUIDE_PROGRAM

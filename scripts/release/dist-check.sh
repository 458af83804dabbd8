#!/usr/bin/env bash
# Checks that builds are reproducible: runs scripts/release/dist.sh for the last commit in two directories, and fails
# if a byte differs. The result of the first build stays in dist/. The script uses the same variables as
# scripts/release/dist.sh.
set -euo pipefail
cd "$(dirname "$0")/../.."

here=$PWD
scratch=$(mktemp -d)
trap 'rm -rf "$scratch"' EXIT
cross=$(realpath "${CARGO_TARGET_DIR:-target}/cross")
unset CARGO_TARGET_DIR
if [[ -n $(git status --porcelain) ]]; then
    echo "note: uncommitted changes are ignored" >&2
fi
commit=$(git rev-parse HEAD)
rm -rf dist
for folder in one "another place/two"; do
    git clone --quiet . "$scratch/$folder"
    git -C "$scratch/$folder" checkout --quiet --detach "$commit"
    mkdir "$scratch/$folder/target"
    ln -s "$cross" "$scratch/$folder/target/cross"
    "$scratch/$folder/scripts/release/dist.sh"
    mkdir -p dist
    if [[ $folder == one ]]; then
        cp -r "$scratch/$folder/dist/." dist/
    else
        diff -r dist "$scratch/$folder/dist"
    fi
    rm -rf "${scratch:?}/$folder"
done
if (($(gzip --decompress --stdout dist/*.tar.gz | grep --count --text --fixed-strings -e "$scratch" -e "$here") > 0)); then
    echo "error: the archives contain the path of their build directory" >&2
    exit 1
fi
echo "Both builds are identical: $(sha256sum <dist/SHA256SUMS | cut -c -16)"

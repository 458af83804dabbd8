#!/usr/bin/env bash
# Checks that this commit can be released with a tag, from the repository at an address:
#
#     scripts/release/release-check.sh TAG REPOSITORY
#
# scripts/elixir-package.sh checks the versions of the package for Elixir in each test run.
set -euo pipefail
cd "$(dirname "$0")/../.."

if [[ ${1:-} != v* || -z ${2:-} ]]; then
    echo "error: the tag or the address is missing; run scripts/release/release-check.sh v1.2.3 https://github.com/OWNER/NAME" >&2
    exit 2
fi
version=${1#v} status=0

# FILE KEY VALUE
expect() {
    grep -qxF "$2 = \"$3\"" "$1" && return
    echo "error: $1: $2 does not match the release; set it to \"$3\"" >&2
    status=1
}

expect Cargo.toml version "$version"
expect plugins/strategy-ec2/Cargo.toml version "$version"
expect Cargo.toml repository "$2"
if ! grep -qE "^## ${version//./\\.} - [0-9]{4}-[0-9]{2}-[0-9]{2}$" CHANGELOG.md; then
    echo "error: CHANGELOG.md: the release has no heading; replace \"## $version (unreleased)\" with \"## $version - $(date +%F)\"" >&2
    status=1
fi
exit $status

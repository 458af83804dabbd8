#!/usr/bin/env bash
# Runs tests that need tools or permissions, with the unpacked tools on the PATH:
#
#     scripts/with-tools.sh NEED... -- COMMAND...
#
# scripts/tools.sh lists the needs. If this machine lacks one, the command is skipped, and the fix is printed. With
# STRICT=1, that is a failure.
set -euo pipefail
source "$(dirname "$0")/tools.sh"

fixes=()
while [[ $1 != -- ]]; do
    [[ -v packages[$1] ]] || { echo "error: a test needs '$1'; add it to scripts/tools.sh" >&2 && exit 2; }
    has "$1" || fixes+=("$1 is missing: $(fix "$1")")
    shift
done
shift
((${#fixes[@]} > 0)) || exec "$@" </dev/null

printf '\nSKIPPED: %s\n' "$*" >&2
printf '  %s\n' "${fixes[@]}" >&2
[[ ${STRICT:-} != 1 ]] || { echo "error: STRICT=1 allows no skipped test" >&2 && exit 1; }

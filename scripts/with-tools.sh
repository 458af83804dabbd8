#!/usr/bin/env bash
# Runs tests that need tools or permissions, with the unpacked tools on the PATH:
#
#     scripts/with-tools.sh [--or-skip] NEED... -- COMMAND...
#
# scripts/tools.sh lists the needs. If this machine lacks one, the fix is printed. That is a failure, unless the first
# argument is --or-skip.
set -euo pipefail
source "$(dirname "$0")/tools.sh"

[[ " $* " == *" -- "?* ]] || { echo "error: the command is missing; write NEED... -- COMMAND..." >&2 && exit 2; }
result=FAILED fixes=()
[[ $1 != --or-skip ]] || { result=SKIPPED && shift; }
while [[ $1 != -- ]]; do
    [[ -v packages[$1] ]] || { echo "error: a test needs '$1'; add it to scripts/tools.sh" >&2 && exit 2; }
    has "$1" || fixes+=("$1 is missing: $(fix "$1")")
    shift
done
shift
((${#fixes[@]} > 0)) || exec "$@" </dev/null

printf '\n%s: %s\n' "$result" "$*" >&2
printf '  %s\n' "${fixes[@]}" >&2
[[ $result == SKIPPED ]]

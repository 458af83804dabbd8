#!/usr/bin/env bash
# Runs the steps of a set of tests, and ends with the line `N passed, N failed, N skipped`:
#
#     scripts/test.sh STEP...
#
#     rust               the Rust tests without #[ignore], and those with #[ignore = "needs A, B"]
#     rust:SET           the Rust tests with #[ignore = "make SET"]
#     TARGET[:A,B]       a target of the Makefile, which needs A and B
#
# scripts/tools.sh lists the possible needs. A test is skipped if the machine lacks one of them. With
# STRICT=1, a skipped test is a failure. cargo-nextest runs the tests if it is installed, otherwise
# `cargo test` does.
set -euo pipefail
cd "$(dirname "$0")/.."
source scripts/tools.sh

cargo=${CARGO:-cargo}
log=$(mktemp)
trap 'rm -f "$log"' EXIT
passed=0 failed=0 skipped=0 failed_steps=()
declare -A is_available skipped_for

# "A, B": whether the machine has all needs of a test. Otherwise, counts the test as skipped.
can_run() {
    local need
    for need in ${1//,/ }; do
        [[ -v packages[$need] ]] || { echo "error: a test needs '$need'; add it to scripts/tools.sh" >&2 && exit 2; }
        [[ -v is_available[$need] ]] || is_available[$need]=$(has "$need" && echo true || echo false)
        if ! "${is_available[$need]}"; then
            skipped=$((skipped + 1))
            skipped_for[$need]=$((${skipped_for[$need]:-0} + 1))
            return 1
        fi
    done
}

# WORD: sums the numbers before this word in the summaries of the last command.
total() {
    awk -v word="^$1" '/^test result: |^ +Summary \[/ { for (i = 2; i <= NF; i++) if ($i ~ word) sum += $(i - 1) }
        END { print sum + 0 }' "$log"
}

# COMMAND...: runs a step. A command that prints no summary counts as one test.
run() {
    local count
    if CARGO_TERM_COLOR=never "$@" </dev/null 2>&1 | tee "$log"; then
        count=$(total passed)
        passed=$((passed + (count > 0 ? count : 1)))
    else
        count=$(total '(failed|timed)')
        passed=$((passed + $(total passed))) failed=$((failed + (count > 0 ? count : 1)))
        failed_steps+=("$step")
    fi
}

# Prints `NAME REASON` for each test with #[ignore]. Only a run prints the reasons, and it does not execute
# these tests.
marks() {
    local names
    readarray -t names < <("$cargo" test --tests -- --list --ignored 2>/dev/null | sed -n 's/: test$//p')
    "$cargo" test --tests -- --exact "${names[@]}" 2>/dev/null | sed -En 's/^test ([^ ]+) \.\.\. ignored,?/\1/p'
}

# SET: runs the Rust tests of a set, or those of `make test`.
rust_tests() {
    local marks name mark others=() skips=() ignored=--include-ignored
    # This also builds the examples, which some tests run.
    "$cargo" test --no-run 2>&1 | sed '/^ *Executable /d'
    marks=$(marks)
    while read -r name mark; do
        case $mark in
        "make $1") ;;
        make\ *) others+=("$name") ;;
        needs\ *) [[ -z $1 ]] && can_run "${mark#needs }" || others+=("$name") ;;
        *) echo "error: no set runs the test $name; see CONTRIBUTING.md for the marks of tests" >&2 && exit 2 ;;
        esac
    done <<<"$marks"
    [[ -z $1 ]] || ignored=--ignored
    if has cargo-nextest; then
        run "$cargo" nextest run --test-threads "${RUST_TEST_THREADS:-num-cpus}" --no-fail-fast \
            --filterset "all()$(printf ' - test(=%s)' "${others[@]}")" -- "$ignored"
    else
        for name in "${others[@]}"; do skips+=(--skip "$name"); done
        run "$cargo" test --tests --no-fail-fast -- "$ignored" --exact "${skips[@]}"
    fi
}

for step in "$@"; do
    IFS=: read -r name argument <<<"$step"
    printf '\n==== %s, after %d s\n' "$step" "$SECONDS"
    if [[ $name == rust ]]; then
        rust_tests "$argument"
    elif can_run "$argument"; then
        run make "$name"
    fi
done

echo
for need in "${!skipped_for[@]}"; do
    echo "${skipped_for[$need]} skipped without $need: $(fix "$need")"
done
((failed == 0)) || echo "Failed, with PROPTEST_RNG_SEED=${PROPTEST_RNG_SEED:-}: ${failed_steps[*]}"
echo "$passed passed, $failed failed, $skipped skipped"
if [[ ${STRICT:-} == 1 ]] && ((skipped > 0)); then
    echo "error: STRICT=1 allows no skipped test" >&2
    exit 1
fi
((failed == 0))

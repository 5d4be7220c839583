# shellcheck shell=bash
# Runs suites and reports their results. Sourced by deploy/test, after lib.sh and isolate.sh.
#
# The suite NAME is the function suite_NAME. Before it runs, need_TOOL is called for each tool in TOOLS[NAME].

# Starts a run. If `passed` names a directory, it records the suites that pass, and with `resume` set they are not run again.
# The directory is named after the output of source_digest, and a pass is recorded only while that output is unchanged.
begin_run() {
    # The path of a socket has at most 107 bytes, and the tests add up to 80 to this directory's.
    [[ ${TMPDIR:-} != ?????????????????* ]] || export TMPDIR=/tmp
    results=$(mktemp -d) process_groups=()
    trap end_run EXIT
    trap 'exit 129' HUP
    trap 'exit 130' INT
    trap 'exit 143' TERM
}

# Stops whatever the suites have left running, and prints the output of interrupted suites.
end_run() {
    trap '' INT
    local deadline=$((SECONDS + 30))
    kill -- "${process_groups[@]}" 2>/dev/null || true
    while [[ -n $(jobs -pr) && $SECONDS -lt $deadline ]]; do sleep 0.1; done
    kill -KILL -- "${process_groups[@]}" 2>/dev/null || true
    cat "$results"/*.log 2>/dev/null || true
    rm -rf "$results"
}

# Ends the current suite. It counts as failed, because nothing was checked.
cannot_run() { # reason
    echo "$1" >"$results/$suite/reason"
    fail "the suite $suite cannot run: $1"
}

run_suite() {
    local suite=$1 began=$SECONDS result=passed tool
    mkdir "$results/$suite"
    # `install` tests the last commit, which the digest of the source files does not cover.
    if [[ -n ${resume:-} && -s $passed/$suite && $suite != install ]]; then
        echo "$(<"$passed/$suite") earlier" >"$results/$suite/result"
        return
    fi
    say "$suite"
    [ -z "${passed:-}" ] || rm -f "$passed/$suite"
    set +e
    # Not in a condition: that would turn `set -e` off inside the suite.
    (
        set -e
        # With a trap, bash waits until the current command has stopped its own processes.
        trap 'exit 143' TERM
        use_local_docker
        for tool in ${TOOLS[$suite]:-}; do "need_${tool//-/_}"; done
        isolate "$results/$suite"
        "suite_${suite//-/_}"
    )
    local code=$?
    set -e
    [ $code = 0 ] || result=FAILED
    [ ! -f "$results/$suite/reason" ] || result="FAILED, cannot run: $(<"$results/$suite/reason")"
    printf '%6d s  %s\n' $((SECONDS - began)) "$result" >"$results/$suite/result"
    [[ -z ${passed:-} || $result != passed || $(source_digest) != "${passed##*/}" ]] || cp "$results/$suite/result" "$passed/$suite"
}

# Runs suites one after another, in the background. With `buffered`, a suite's output appears in one piece when the suite ends.
start_lane() { # live or buffered, niceness, suites
    local suite
    [ $# -gt 2 ] || return 0
    # Job control gives the lane a process group, by which end_run stops it.
    set -m
    (
        set +m
        trap 'exit 143' TERM
        [ "$2" = 0 ] || renice -n "$2" -p $BASHPID >/dev/null
        for suite in "${@:3}"; do
            if [ "$1" = live ]; then
                run_suite "$suite"
            else
                note "started $suite; its output goes to $results/$suite.log until it ends"
                run_suite "$suite" >"$results/$suite.log" 2>&1
                flock "$results" cat "$results/$suite.log"
                rm "$results/$suite.log"
            fi
        done
    ) </dev/null &
    process_groups+=("-$!")
    set +m
}

# Prints one line for each suite, lists those that did not pass in `failed`, and fails if there are any.
report() { # suites
    local suite result
    failed=()
    for suite in "$@"; do
        result=$(cat "$results/$suite/result" 2>/dev/null) || result="          FAILED, did not finish"
        note "$(printf '%-17s %s' "$suite" "$result")"
        [[ $result = *" s  passed"* ]] || failed+=("$suite")
    done
    echo "suites: $(($# - ${#failed[@]})) passed, ${#failed[@]} failed"
    [ ${#failed[@]} = 0 ]
}

# shellcheck shell=bash
# The suites that test InfraKit itself. Sourced by deploy/test.

need_cargo_deny() {
    need_cargo_tool cargo-deny 0.19.0 0.20.2
}

need_linters() {
    need_python_packages "${cache:?}/linters" ruff==0.17.8 mypy==2.5.0
}

suite_lint() {
    cargo fmt --all --check
    deploy/check/lint-scripts
    cargo clippy --locked --workspace --all-targets --quiet -- -D warnings
    cargo deny --workspace --log-level error check bans licenses sources
}

suite_doctests() {
    # Most crates have no doc tests, and each would print five lines.
    cargo test "${WORKSPACE[@]}" --doc --quiet | { grep -vE '^$|^running 0|^test result: ok. 0 passed' || true; }
}

suite_simulation() {
    deploy/simulate "$CARGO_TARGET_DIR/debug/sim"
}

suite_tests() {
    check_ignored_tests_belong_to faketime docker haproxy traefik aws terraform terraform-aws openstack qemu libvirt swarm \
        zookeeper incus vagrant cloud-init prometheus inventory upgrade
    nextest run
    run_ignored_tests faketime
}

suite_docs() {
    deploy/manual
    run_pytest "$cache/vendor-sdks" cluster-tests/manual
    deploy/walk
}

# One short path each through moto, HAProxy and the browser.
suite_smoke() {
    local name
    for name in a_member_keeps_its_address_and_volume_through_replacements_and_a_plugin_crash \
        haproxy_sends_requests_to_the_current_members_only objects::routes::haproxy_; do
        nextest run --run-ignored only "$name"
    done
    run_web_tests cluster-tests/web/test_dashboard.py::test_plan_apply_canary_promote_leader_kill_and_undo
}

suite_chaos() {
    [ "$(id -u)" = 0 ] || cannot_run "network namespaces need root"
    "$CARGO_TARGET_DIR/debug/chaos" --seed 180142896 --schedules 5
    "$CARGO_TARGET_DIR/debug/chaos" --seed 1 --faults 1 --without each
}

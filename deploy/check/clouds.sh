# shellcheck shell=bash
# The clouds that run on loopback addresses, and their suites. Sourced by deploy/test and deploy/bench, after lib.sh.

# The fault layer reads moto's state, so the version is pinned.
need_moto() {
    need_python_packages "${cache:?}/moto" 'moto[ec2,server]==5.2.7'
    export INFRAKIT_TEST_AWS=$cache/moto/bin/python INFRAKIT_TEST_MOTO=$cache/moto/bin/moto_server
}

need_openstack() {
    need_python_packages "$cache/openstack" nova==34.0.0 openstack-placement==16.0.0 keystone==30.0.0 \
        fixtures testtools oslotest ddt testresources testscenarios wsgi-intercept requests-mock
    export INFRAKIT_TEST_OPENSTACK=$cache/openstack/bin/python
    "$INFRAKIT_TEST_OPENSTACK" -B "${top:?}/cluster-tests/clouds/openstack.py" --prepare
}

# OpenTofu and its AWS provider come from conda-forge, so this needs micromamba.
need_tofu_aws() {
    has_program micromamba || cannot_run "needs micromamba, to install OpenTofu and the AWS provider from conda-forge"
    export INFRAKIT_TEST_TOFU=$cache/conda-tofu-aws
    need_conda_packages "$INFRAKIT_TEST_TOFU" opentofu terraform-provider-aws
}

need_vendor_sdks() {
    local requirements
    mapfile -t requirements <"${top:?}/cluster-tests/providers/requirements.txt"
    need_python_packages "$cache/vendor-sdks" "${requirements[@]}"
    # Collecting the tests compiles the SDKs. Otherwise each of the concurrent workers would do that. The suite reports any error.
    [ -d "$cache/vendor-sdks/bytecode" ] || run_provider_tests --collect-only >/dev/null || true
}

# Builds govmomi's vCenter simulator from Debian's packages. Without optimisation, that takes half the time.
need_vcsim() {
    export INFRAKIT_TEST_VCSIM=$cache/vcsim
    [ ! -x "$INFRAKIT_TEST_VCSIM" ] || return 0
    GO111MODULE=off CGO_ENABLED=0 GOPATH=/usr/share/gocode GOCACHE=$cache/go \
        go build -gcflags='all=-N -l' -o "$INFRAKIT_TEST_VCSIM" "$top/cluster-tests/providers/vcsim/main.go"
}

run_provider_tests() { # arguments of pytest
    run_pytest "$cache/vendor-sdks" -rs --numprocesses "${jobs:-0}" "$top/cluster-tests/providers" "$@"
}

suite_cloud_plugins() {
    # The tests mostly wait for other processes.
    jobs=10 run_provider_tests -k 'not vcsim and not moto'
}

suite_vcsim() {
    run_provider_tests -k vcsim
}

suite_aws() {
    run_ignored_tests aws
    run_provider_tests -k moto
}

# Nova needs a core of its own. On a busy machine it misses the timeout of a plugin call.
suite_openstack() {
    run_ignored_tests openstack
}

suite_terraform_aws() {
    run_ignored_tests terraform-aws
}

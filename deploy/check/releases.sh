# shellcheck shell=bash
# The suites that install InfraKit, or compare it with its releases. Sourced by deploy/test.

need_releases() {
    local version commit
    while read -r version commit _; do
        git cat-file -e "$commit" 2>/dev/null || cannot_run "this clone lacks the commit of $version; run 'git fetch --unshallow'"
    done <deploy/check/releases.txt
}

suite_quickstart() {
    unset RUSTC_WORKSPACE_WRAPPER
    INFRAKIT_QUICKSTART_PORTS=$(free_ports 3)
    export INFRAKIT_QUICKSTART_PORTS INFRAKIT_QUICKSTART_DIR=${results:?}/quickstart/cluster
    trap 'deploy/quickstart --stop' EXIT
    deploy/quickstart
}

suite_upgrade() {
    # Before the tests, whose timeout leaves no room for a build.
    cut -d ' ' -f 1 deploy/check/releases.txt | xargs -L 1 deploy/build-old-release
    run_ignored_tests upgrade
}

# The fixtures name addresses that may exist in this host's network.
suite_released() {
    local isolated=(unshare --map-root-user --net)
    "${isolated[@]}" true || cannot_run "needs root, or unprivileged user namespaces"
    export -f run_pytest
    "${isolated[@]}" bash -ec 'ip link set lo up; run_pytest "$@"' bash "${cache:?}/vendor-sdks" --numprocesses 4 cluster-tests/released
}

# Installs HEAD as a user would, which does not read .cargo/config.toml, and runs the documented commands with that program.
# To save half an hour, the build is unoptimised and links the cached RocksDB.
suite_install() {
    git rev-parse HEAD >/dev/null 2>&1 || cannot_run "this is not a git repository"
    local root=${cache:?}/install
    (cd / && cargo install --locked --git "file://${top:?}" --rev "$(git -C "$top" rev-parse HEAD)" infrakit-cli \
        --profile quickstart --root "$root" --target-dir "$root/target")
    INFRAKIT_BIN=$root/bin/infrakit deploy/walk
}

# Builds the Debian package, unpacks it, and runs the documented commands with its program.
suite_package() {
    unset RUSTC_WORKSPACE_WRAPPER
    local root=$results/package/root version file
    deploy/release deb
    version=$(sed -n 's/^version = "\(.*\)"/\1/p' Cargo.toml)
    dpkg-deb --extract "$CARGO_TARGET_DIR/infrakit_$version"-*.deb "$root"
    for file in infrakit.service infrakit-plugins.service infrakit.1.gz infrakit.yaml; do
        [ -n "$(find "$root" -name "$file" -size +0)" ] || fail "the package lacks $file"
    done
    INFRAKIT_BIN=$root/usr/bin/infrakit deploy/walk
}

suite_installer() {
    run_pytest "$cache/vendor-sdks" cluster-tests/dist/test_install.py
}

# The build installs its toolchain, so it runs before the suite is isolated.
need_downloads() {
    has_program micromamba || cannot_run "needs micromamba, to install glibc 2.28 and actionlint from conda-forge"
    export INFRAKIT_TEST_SYSROOTS=$cache/dist-checks INFRAKIT_TEST_DOWNLOADS=$CARGO_TARGET_DIR/downloads
    need_conda_packages "$cache/dist-checks" sysroot_linux-64=2.28 sysroot_linux-aarch64=2.28 actionlint=1.7.12
    env -u RUSTC_WORKSPACE_WRAPPER deploy/release dist
}

suite_dist() {
    "$cache/dist-checks/bin/actionlint" .github/workflows/*.yml
    run_pytest "$cache/vendor-sdks" cluster-tests/dist/test_downloads.py
    "$INFRAKIT_TEST_DOWNLOADS/install.sh" "$INFRAKIT_TEST_DOWNLOADS" "$results/dist/bin"
    INFRAKIT_BIN=$results/dist/bin/infrakit deploy/walk
}

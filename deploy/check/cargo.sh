# shellcheck shell=bash
# Builds and runs the Rust tests. Sourced by deploy/test, after lib.sh.

# Every command selects the same packages and features, or cargo would compile the libraries again. A failpoint does nothing
# until a test names it.
WORKSPACE=(--locked --workspace --features infrakit-sim/failpoints)

# These would replace the flags in .cargo/config.toml, without which a seed does not determine a simulation.
unset RUSTFLAGS CARGO_ENCODED_RUSTFLAGS CARGO_BUILD_RUSTFLAGS

# Incremental compilation and its many codegen units make a first build slower. Set this to 1 while you edit and test repeatedly.
export CARGO_INCREMENTAL=${CARGO_INCREMENTAL:-0}
[ "$CARGO_INCREMENTAL" = 1 ] || export CARGO_PROFILE_DEV_CODEGEN_UNITS=$(($(nproc) * 2))

PATH=$PATH:${cache:?}/bin

# Installs a cargo subcommand into the cache unless it is on the PATH. conda-forge's build saves minutes where micromamba exists.
need_cargo_tool() { # name, version on conda-forge if it is there, version to compile
    if command -v "$1" >/dev/null; then return 0; fi
    say "installing $1 into $cache/bin"
    mkdir -p "$cache/bin"
    if [ -n "$2" ] && has_program micromamba && need_conda_packages "$cache/conda-$1" "$1=$2"; then
        ln -sf "$cache/conda-$1/bin/$1" "$cache/bin/$1"
    else
        CARGO_PROFILE_DEV_DEBUG=false cargo install --locked --quiet --debug --root "$cache" --target-dir "$cache/tools" "$1@$3"
        rm -rf "$cache/tools"
    fi
}

need_cargo_deb() {
    need_cargo_tool cargo-deb '' 3.6.2
}

# Builds the tests and the programs that they start.
build_tests() {
    # See claim_target_dir.
    exec 9<"$CARGO_TARGET_DIR"
    flock --shared 9
    need_cargo_tool cargo-nextest 0.9.132 0.9.128
    export RUSTC_WORKSPACE_WRAPPER=${top:?}/deploy/check/rustc-wrapper
    cargo build "${WORKSPACE[@]}" --bins --tests --examples
    export INFRAKIT_BIN=$CARGO_TARGET_DIR/debug/infrakit
    cargo nextest list "${WORKSPACE[@]}" --cargo-quiet --list-type binaries-only --message-format json >"$CARGO_TARGET_DIR/tests.json"
}

# Runs nextest on what build_tests has built. It does not wait for cargo's lock, which clippy may hold.
nextest() { # subcommand, arguments
    cargo nextest "$1" --binaries-metadata "$CARGO_TARGET_DIR/tests.json" "${@:2}"
}

# The nextest filter for the `#[ignore]`d tests of a suite: those in its crate, and the cluster tests with its name in theirs.
ignored_tests_of() {
    local filter="package(infrakit-cluster-tests) & test(/::$1[_:]/)"
    case $1 in
        cloud-init) filter='test(/::cloud_init_/) & package(infrakit-kit)' ;;
        terraform-aws) filter='test(/::moto::/) & package(infrakit-instance-terraform)' ;;
        terraform) filter="($filter) | (package(infrakit-instance-terraform) - test(/::moto::/))" ;;
        # nextest refuses a filter that matches no package.
        *) if compgen -G "plugins/*/$1" >/dev/null; then filter="($filter) | package(/-$1\$/)"; fi ;;
    esac
    echo "$filter"
}

run_ignored_tests() { # suite
    nextest run --run-ignored only --filterset "$(ignored_tests_of "$1")"
}

# Fails if an ignored test belongs to none of these suites, and would therefore never run.
check_ignored_tests_belong_to() { # suites
    local filter='all()' suite orphans
    for suite in "$@"; do filter+=" - ($(ignored_tests_of "$suite"))"; done
    orphans=$(nextest list --run-ignored only --filterset "$filter")
    [ -z "$orphans" ] || fail "no suite runs these ignored tests: $orphans" "add a suite to deploy/check/suites.sh, and to suite_tests in core.sh"
}

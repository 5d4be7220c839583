# shellcheck shell=bash
# Compiles the program for other machines. Sourced after lib.sh.
#
# Zig's C and C++ compiler targets any architecture and glibc version, and links its C++ library statically.

GLIBC=2.28
DIST_RUST=1.94.0
ZIG=0.15.2
declare -A CPU=([amd64]=x86_64 [arm64]=aarch64)

rust_target() { # architecture
    echo "${CPU[$1]}-unknown-linux-gnu"
}

need_dist_toolchain() {
    local targets=("$(rust_target amd64)" "$(rust_target arm64)")
    need_python_packages "${cache:?}/zig" "ziglang==$ZIG" cargo-zigbuild==0.24.1
    export CARGO_ZIGBUILD_PYTHON_PATH=$cache/zig/bin/python ZIG_GLOBAL_CACHE_DIR=$cache/zig/cache
    if has_program micromamba; then
        targets=("${targets[@]/%/=$DIST_RUST}")
        need_conda_packages "$cache/dist-rust" "rust=$DIST_RUST" "${targets[@]/#/rust-std-}"
        export RUSTC=$cache/dist-rust/bin/rustc
    else
        has_program rustup || fail "Rust $DIST_RUST is needed for two architectures" "install rustup or micromamba"
        rustup toolchain install "$DIST_RUST" --no-self-update --profile minimal "${targets[@]/#/--target=}"
        RUSTC=$(rustup which --toolchain "$DIST_RUST" rustc)
        export RUSTC
    fi
}

# Writes $CARGO_TARGET_DIR/TARGET/dist/infrakit.
build_dist_program() ( # architecture
    need_dist_toolchain
    zig_target=${CPU[$1]}-linux-gnu.$GLIBC
    # By default, Zig adds debug information and a sanitizer.
    need_rocksdb -O1 "$(nproc)" "$zig_target-zig-$ZIG" \
        "$CARGO_ZIGBUILD_PYTHON_PATH" -m ziglang c++ -target "$zig_target" -g0 -fno-sanitize=undefined
    say "building infrakit for $1"
    # Unlike other linkers, Zig does not fall back to a static library.
    ROCKSDB_STATIC=1 CARGO_INCREMENTAL=0 "$cache/zig/bin/cargo-zigbuild" zigbuild --locked --profile dist --package infrakit-cli \
        --target "$(rust_target "$1").$GLIBC"
)

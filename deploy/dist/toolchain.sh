# shellcheck shell=bash
# Compiles the program for other machines. Sourced after lib.sh.
#
# Zig's C and C++ compiler targets any architecture and glibc version, and links its C++ library statically.

GLIBC=2.28
ZIG=0.15.2
declare -A CPU=([amd64]=x86_64 [arm64]=aarch64)

rust_target() { # architecture
    echo "${CPU[$1]}-unknown-linux-gnu"
}

need_dist_toolchain() { # architecture
    need_python_packages "${cache:?}/zig" "ziglang==$ZIG" cargo-zigbuild==0.25.1
    export CARGO_ZIGBUILD_PYTHON_PATH=$cache/zig/bin/python ZIG_GLOBAL_CACHE_DIR=$cache/zig/cache
    local target
    target=$(rust_target "$1")
    [ -d "$(rustc --print target-libdir --target "$target")" ] || rustup target add "$target" \
        || fail "Rust's standard library for $target is missing" "install it with 'rustup target add $target'"
}

# Writes $CARGO_TARGET_DIR/TARGET/dist/infrakit.
build_dist_program() ( # architecture
    need_dist_toolchain "$1"
    zig_target=${CPU[$1]}-linux-gnu.$GLIBC
    # By default, Zig adds debug information and a sanitizer.
    need_rocksdb -O1 "$(nproc)" "$zig_target-zig-$ZIG" \
        "$CARGO_ZIGBUILD_PYTHON_PATH" -m ziglang c++ -target "$zig_target" -g0 -fno-sanitize=undefined
    say "building infrakit for $1"
    # Unlike other linkers, Zig does not fall back to a static library.
    ROCKSDB_STATIC=1 CARGO_INCREMENTAL=0 "$cache/zig/bin/cargo-zigbuild" zigbuild --locked --profile dist --package infrakit-cli \
        --target "$(rust_target "$1").$GLIBC"
)

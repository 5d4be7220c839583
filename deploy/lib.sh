# What every script here needs: packages, the Rust toolchain, RocksDB built once, the build cache.
# Sourced, not run.

set -euo pipefail
unset CDPATH

top=$(cd "$(dirname "${BASH_SOURCE[0]}")/.." && pwd)
cache=${XDG_CACHE_HOME:-$HOME/.cache}/infrakit
export CARGO_TARGET_DIR=${CARGO_TARGET_DIR:-$cache/target}
# A server that a proxy or a wrapper left behind in the environment must not slow the first build.
export CARGO_TERM_COLOR=${CARGO_TERM_COLOR:-auto}

say() { printf '\n== %s\n' "$*" >&2; }
note() { printf '   %s\n' "$*" >&2; }
fail() { printf 'error: %s\n' "$1" >&2; [ $# -lt 2 ] || printf ' remedy: %s\n' "$2" >&2; exit 1; }

# RocksDB is C++ and wants clang, which compiles it in half of g++'s time, and whose library
# reads its headers for Rust.
packages="ca-certificates curl clang libclang-dev gcc g++ make python3 procps"

. "$top/deploy/check/packages.sh"

need_rust() {
    [ ! -f "$HOME/.cargo/env" ] || . "$HOME/.cargo/env"
    if ! command -v cargo >/dev/null; then
        say "installing the Rust toolchain with rustup"
        curl -fsSL https://sh.rustup.rs | sh -s -- -y --profile minimal -c clippy -c rustfmt
        . "$HOME/.cargo/env"
    fi
    local have want
    have=$(rustc --version | awk '{print $2}')
    want=$(sed -n 's/^rust-version = "\(.*\)"/\1/p' "$top/Cargo.toml")
    [ "$(printf '%s\n%s\n' "$want" "$have" | sort -V | head -n 1)" = "$want" ] \
        || fail "Rust $have is too old; $want or newer is needed" "run 'rustup update'"
    claim_target_dir
}

# Clones share the build cache, but cargo recognises a change only by modification times. It would take another clone's newer
# build for this one's, so the workspace's own crates are compiled again after a switch. Running tests lock the directory.
claim_target_dir() {
    [ "$(cat "$CARGO_TARGET_DIR/checkout" 2>/dev/null)" != "$top" ] || return 0
    mkdir -p "$CARGO_TARGET_DIR"
    flock --nonblock "$CARGO_TARGET_DIR" rm -rf "$CARGO_TARGET_DIR"/{*,*/*}/build/infrakit-*/*/fingerprint \
        || fail "the tests of another clone are using $CARGO_TARGET_DIR" "wait until they end, or set CARGO_TARGET_DIR"
    echo "$top" >"$CARGO_TARGET_DIR/checkout"
}

# Tells cargo where the RocksDB library is, or will be. ROCKSDB_STATIC stays unset, so that the library is needed only for the
# final link. The directory holds only a static library, so the result is the same.
locate_rocksdb() { # optimisation
    cd "$top"
    cargo fetch --locked --quiet
    local manifest
    manifest=$(cargo metadata --locked --format-version 1 2>/dev/null | python3 -c '
import json, sys
print(next(p["manifest_path"] for p in json.load(sys.stdin)["packages"] if p["name"] == "librocksdb-sys"))')
    rocksdb_source=$(dirname "$manifest")
    export ROCKSDB_LIB_DIR=$cache/$(basename "$rocksdb_source")$1
}

# Builds RocksDB once. Its headers are most of what the compiler reads, so many files are compiled as one piece. Tests and the
# quickstart use an unoptimised build, which takes a quarter of the time. Releases optimise what reads and writes pass through.
need_rocksdb() { # optimisation, number of concurrent compilers; to cross-compile also the target's name and the compiler's command
    local level=${1:--O0} jobs=${2:-$(nproc)} target=${3:-} compiler=("${@:4}")
    locate_rocksdb "$level${target:+-$target}"
    local source=$rocksdb_source dir=$ROCKSDB_LIB_DIR
    [ ! -f "$dir/librocksdb.a" ] || return 0
    say "building RocksDB once ($level), into $dir"
    note "this is C++ and takes minutes; it is reused by every later build"
    local work=$dir/work-$$
    mkdir -p "$work"
    (
        cd "$work"
        # Each piece parses the headers again, so an unoptimised build has one piece for each compiler.
        local files=$((280 / jobs))
        if [ "$level" = -O0 ]; then files=$((320 / jobs)); else files=$((files > 140 ? 140 : files)); fi
        files=$((files < 12 ? 12 : files))
        # Only functions of the C API that we never call refer to these features, and the linker discards those functions.
        local unused='agg_merge|backup|blob_db|cassandra|persistent_cache|simulator_cache|sorted_run_builder|transactions/[^s]'
        grep -vE "^(util/build_version.cc|tools/|test_util/transaction|utilities/($unused))" "$source/rocksdb_lib_sources.txt" \
            | awk -v root="$source/rocksdb/" -v files="$files" -v level="$level" '{
                kind = level == "-O0" || $0 ~ /^(utilities|options|tools|trace_replay|test_util)\// ? "idle" : "busy"
                printf "#include \"%s%s\"\n", root, $0 > sprintf("%s_%02d.cc", kind, (seen[kind]++) / files)
            }'
        cp "$source/build_version.cc" idle_version.cc
        local cpu=()
        [[ ${target:-$(uname -m)} != x86_64* ]] || cpu=(-msse4.2 -mpclmul)
        local flags=(-std=c++20 -fPIC -fno-rtti -ffunction-sections -fdata-sections -w "${cpu[@]}"
            -DNDEBUG -DHAVE_ALIGNED_NEW -DHAVE_UINT128_EXTENSION -DOS_LINUX -DROCKSDB_PLATFORM_POSIX
            -DROCKSDB_LIB_IO_POSIX -DROCKSDB_SCHED_GETCPU_PRESENT -DROCKSDB_AUXV_GETAUXVAL_PRESENT
            -DROCKSDB_FALLOCATE_PRESENT -DROCKSDB_RANGESYNC_PRESENT -include cstdint
            -I"$source/rocksdb/include" -I"$source/rocksdb" -I"$source")
        # Huge pages, as for rustc in .cargo/config.toml.
        export GLIBC_TUNABLES=glibc.malloc.hugetlb=1
        local total
        total=$(ls ./*.cc | wc -l)
        # Each with its optimisation.
        printf '%s\n' ./*.cc | sed "/busy_/s/$/ $level/; /idle_/s/$/ -O0/" \
            | xargs -P "$jobs" -L1 sh -c \
                '"$@" && printf "   RocksDB: %s of %s pieces\n" "$(ls ./*.o | wc -l)" "$0" >&2' "$total" \
                "${compiler[@]:-clang++}" -c "${flags[@]}"
        ar crs librocksdb.a ./*.o
    )
    mv "$work/librocksdb.a" "$dir/librocksdb.a"
    rm -rf "$work"
}

# Where the time goes: `took STEP` ends a step, `told_times` prints all of them.
SECONDS=0
ended=0
times=()
took() {
    times+=("$(printf '%6d s  %s' $((SECONDS - ended)) "$1")")
    ended=$SECONDS
}
told_times() {
    say "time: $SECONDS s"
    local line
    for line in "${times[@]}"; do note "$line"; done
}

prepare() {
    install_packages "$@"
    took "packages"
    need_rust
    took "Rust"
    need_rocksdb "${rocksdb:--O0}"
    took "RocksDB"
}

# shellcheck shell=bash
# Packs the program into archives and Debian packages. Sourced by deploy/release.

# Writes the files that accompany the program into its directory, where cargo-deb looks for them.
write_documents() { # directory, Rust target, command that runs the program
    rm -rf "${1:?}/man"
    "${@:3}" man "$1/man" >/dev/null
    # cargo-deb does not compress files from the target directory.
    gzip --best --no-name --keep "$1"/man/*.1
    "${@:3}" completion bash >"$1/man/infrakit.bash"
    python3 deploy/dist/notices.py "$2" >"$1/THIRD-PARTY-NOTICES"
}

write_archive() { # directory of the program, archive without its extension
    mkdir -p "$2/man" "$2/completion"
    cp -r "$1/infrakit" "$1/THIRD-PARTY-NOTICES" LICENSE README.md CHANGELOG.md deploy/systemd "$2"
    cp "$1"/man/*.1 "$2/man"
    cp "$1/man/infrakit.bash" "$2/completion"
    tar --create --xz --sort=name --owner=0 --group=0 --mode=go=rX --file "$2.tar.xz" --directory "${2%/*}" "${2##*/}"
    rm -r "$2"
}

# Replaces the directory only when every file has been written.
write_distribution() { # directory
    local work=$1.partial architectures architecture version target built emulator
    read -ra architectures <<<"${ARCHITECTURES:-amd64 arm64}"
    for architecture in "${architectures[@]}"; do
        [ -n "${CPU[$architecture]:-}" ] || fail "ARCHITECTURES names '$architecture', which is not supported" "use amd64, arm64 or both"
        [ "${CPU[$architecture]}" = "$(uname -m)" ] || install_packages qemu-user "libc6-$architecture-cross"
    done
    install_packages xz-utils
    need_cargo_deb
    version=$(sed -n 's/^version = "\(.*\)"/\1/p' Cargo.toml)
    rm -rf "$work"
    mkdir -p "$work"
    for architecture in "${architectures[@]}"; do
        build_dist_program "$architecture"
        target=$(rust_target "$architecture") emulator=()
        built=$CARGO_TARGET_DIR/$target/dist
        [ "${CPU[$architecture]}" = "$(uname -m)" ] || emulator=("qemu-${CPU[$architecture]}" -L "/usr/${CPU[$architecture]}-linux-gnu")
        write_documents "$built" "$target" "${emulator[@]}" "$built/infrakit"
        write_archive "$built" "$work/infrakit-$version-linux-$architecture"
        cargo deb --quiet --no-build --no-strip --compress-system --package infrakit-cli --profile dist --variant dist \
            --target "$target" --output "$work/" >/dev/null
        took "$architecture"
    done
    cp deploy/dist/install.sh "$work"
    (cd "$work" && sha256sum infrakit* install.sh >SHA256SUMS)
    rm -rf "$1"
    mv "$work" "$1"
    du --apparent-size --human-readable "$1"/*
}

# The program for this machine goes on the PATH. The others go where it looks for the programs of a cluster's machines.
install_programs() { # architectures; by default this machine's
    local architecture own path sudo=
    for architecture in "${!CPU[@]}"; do [ "${CPU[$architecture]}" != "$(uname -m)" ] || own=$architecture; done
    [ $# -gt 0 ] || set -- "${own:-$(uname -m)}"
    for architecture; do [ -n "${CPU[$architecture]:-}" ] || fail "'$architecture' is not a supported architecture" "use amd64, arm64 or both"; done
    [ "$(id -u)" = 0 ] || sudo=sudo
    install_packages
    need_rust
    cd "${top:?}" || exit
    for architecture; do
        build_dist_program "$architecture"
        if [ "$architecture" = "${own:-}" ]; then path=/usr/local/bin/infrakit; else path=/usr/lib/infrakit/programs/infrakit-$architecture; fi
        $sudo install -D "$CARGO_TARGET_DIR/$(rust_target "$architecture")/dist/infrakit" "$path"
        note "installed $path"
    done
}

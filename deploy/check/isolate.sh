# shellcheck shell=bash
# Keeps tests away from the user's own clusters, settings and cloud accounts.

# Prints unused ports from a range that neither the kernel nor the Rust tests hand out.
free_ports() { # count
    local port chosen=()
    while [ ${#chosen[@]} -lt "$1" ]; do
        port=$((12000 + RANDOM % 5000))
        # The kernel lists each socket's port in hexadecimal.
        [[ " ${chosen[*]} " = *" $port "* ]] || grep -qs ":$(printf %04X $port) " /proc/net/tcp{,6} || chosen+=("$port")
    done
    echo "${chosen[@]}"
}

# Overrides the user's Docker context, which may name another machine.
use_local_docker() {
    unset "${!DOCKER_@}"
    export DOCKER_CONTEXT=default
}

isolate() { # empty directory
    local name
    for name in $(compgen -e); do
        case $name in
            INFRAKIT_BIN | INFRAKIT_TEST_* | INFRAKIT_BENCH_* | INFRAKIT_DEMO_NETWORK) ;;
            INFRAKIT_* | AWS_* | AZURE_* | GOOGLE_* | HCLOUD_* | DIGITALOCEAN_* | OS_* | KUBECONFIG | OTEL_* | TF_* \
                | NO_COLOR | CLICOLOR* | COLUMNS | RUST_LOG | NEXTEST_* | PYTEST_*) unset "$name" ;;
        esac
    done
    export INFRAKIT_HOME=$1/home INFRAKIT_RUNTIME_DIR=$1/run XDG_CONFIG_HOME=$1/config
    # A command that names no manager must not find a running quickstart.
    export INFRAKIT_LOCAL_MANAGERS=$1/no-manager.sock
    use_local_docker
    export AWS_EC2_METADATA_DISABLED=true AWS_CONFIG_FILE=/dev/null AWS_SHARED_CREDENTIALS_FILE=/dev/null CHECKPOINT_DISABLE=1
    export no_proxy=localhost,127.0.0.1,127.0.0.0/8,::1,${no_proxy:-${NO_PROXY:-}}
    export NO_PROXY=$no_proxy TZ=UTC LC_ALL=C.UTF-8
    umask 022
}

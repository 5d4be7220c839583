# shellcheck shell=bash disable=SC2154 # lib.sh sets top and cache.
# What swarm-demo and kubernetes-demo share. Each sets `flavor`, and defines the filter `spec`, and `build_image FILE` and `suggest`.

name=$flavor-demo action=start all='' file='' workers='' version=''
# Stands in for the user's home directory, so that the demonstration's key and contexts stay out of it.
home=$cache/$name
stored=$home/cluster.yaml template=$top/deploy/demo/$flavor.yaml

infrakit() {
    env -u INFRAKIT_HOST HOME="$home" XDG_CONFIG_HOME="$home/.config" KUBECONFIG="$home/.kube/config" DOCKER_CONFIG="$home/.docker" \
        "$home/infrakit" "$@"
}

machines() { docker ps --quiet --filter "label=infrakit.part-of=$name" "$@"; }
control_plane() { machines --filter "label=infrakit.group=$name-control-plane" "$@"; }

need_engine() {
    packages='' install_packages docker.io openssh-client
    docker info >/dev/null 2>&1 || fail "no Docker engine answers" "start it, and run this as root"
}

# Every machine gets a copy of the program, so it is stripped.
install_program() {
    local program=${INFRAKIT_BIN:-$CARGO_TARGET_DIR/debug/infrakit}
    [ -n "${INFRAKIT_BIN:-}" ] || (
        prepare
        say "building infrakit"
        cargo build --locked --package infrakit-cli --no-default-features --features "docker,$flavor,screen"
    )
    [ -x "$program" ] || fail "INFRAKIT_BIN: there is no program $program" "unset it to build one"
    install -d -m 700 "$home" "$home/.ssh"
    strip -o "$home/infrakit" "$program" 2>/dev/null || cp "$program" "$home/infrakit"
}

start() {
    [ -z "$file" ] || grep -qsE '^kind: *cluster' -- "$file" ||
        fail "--file: '$file' is not a cluster file" "change a copy of deploy/demo/$flavor.yaml"
    [ -z "$file" ] || grep -qE "name: *$name *([},]|\$)" -- "$file" || fail "--file: the cluster has another name" "name it $name"
    need_engine
    install_program
    [ -e "$home/.ssh/id_ed25519" ] || ssh-keygen -q -t ed25519 -N '' -C "$name" -f "$home/.ssh/id_ed25519"
    local existing text
    existing=$(machines --all)
    # A running cluster keeps the settings that no flag changes.
    [ -z "$existing" ] || [ ! -e "$stored" ] || file=${file:-$stored}
    text=$(spec <"${file:-$template}")
    [ -z "$workers" ] || text=$(sed -E "s/(workers: \{Size: )[0-9]+/\1$workers/" <<<"$text")
    echo "$text" >"$stored"
    build_image "$stored"
    # Its result suggests contexts that are not in the user's home directory.
    infrakit cluster create "$stored" --yes >/dev/null
    [ -z "$existing" ] || infrakit apply "$stored" --wait

    say "the cluster keeps running. Try next:"
    cat <<TEXT
   m() { $top/deploy/$name -- "\$@"; }
$(suggest)
   m infrakit rollout restart $name-workers

   # destroy a control-plane machine, and watch the cluster replace it
   docker rm -fv "\$(docker ps -qf label=infrakit.group=$name-control-plane | tail -n 1)"
   m infrakit watch $name-control-plane

   $top/deploy/$name --stop
TEXT
}

stop() {
    if [ -e "$stored" ] || [ -n "$(machines --all)" ]; then
        [ -x "$home/infrakit" ] || install_program
        # The stored file may be a rejected one. Only the name and the provider matter here.
        infrakit cluster delete "$template" --yes
    fi
    rm -rf "$home"
    [ -z "$all" ] || {
        # The machine images inherit the label from their base.
        docker image ls --format '{{.Repository}}:{{.Tag}}' --filter "label=demo=infrakit-$flavor" --filter dangling=false
        docker image ls --format '{{.Repository}}:{{.Tag}}' "infrakit-test:$flavor-*"
        [ "$flavor" = swarm ] || docker image ls --format '{{.Repository}}:{{.Tag}}' infrakit-test:containerd
    } | xargs -r docker image rm >/dev/null
}

run() {
    local machine options=(--env INFRAKIT_HOST=/var/lib/infrakit/manager.sock --env KUBECONFIG=/etc/kubernetes/admin.conf)
    [ $# -gt 0 ] || fail "a command must follow --" "write, for example, deploy/$name -- infrakit status"
    # The oldest machine comes first, because a replacement may still be booting.
    for machine in $(control_plane --filter status=running | tac); do
        docker exec "${options[@]}" "$machine" infrakit status >/dev/null 2>&1 || continue
        [ ! -t 0 ] || [ ! -t 1 ] || options+=(--tty)
        docker exec --interactive "${options[@]}" "$machine" "$@"
        return
    done
    fail "no manager answers" "start the cluster with deploy/$name"
}

print_spec() {
    { need_engine; build_image <(spec <"$template"); } >&2
    spec <"$template"
}

main() {
    while [ $# -gt 0 ]; do
        case $flavor:$1 in
            kubernetes:--version) version=${2:-none}; shift ;;
            kubernetes:--spec) action=print_spec version=${2:-none}; shift ;;
            *:--file) file=${2:-}; [ -f "$file" ] || fail "--file: there is no file '$file'" "copy deploy/demo/$flavor.yaml"; shift ;;
            *:--workers) workers=${2:-none}; shift ;;
            *:--workers=*) workers=${1#*=} ;;
            *:--stop) action=stop ;;
            *:--all) all=1 ;;
            *:-h | *:--help) sed -n '/shellcheck/q; 2,$s/^# \?//p' "$0"; return ;;
            *:--) action=run; shift; break ;;
            *) fail "unknown argument '$1'" "see deploy/$name --help" ;;
        esac
        [[ $workers =~ ^[0-9]*$ ]] || fail "--workers takes a number, and not '$workers'" "write --workers 2"
        [[ -z $version || $version =~ ^1\.[0-9]+\.[0-9]+$ ]] || fail "'$version' is not a Kubernetes version" "write one such as 1.34.3"
        shift
    done
    "$action" "$@"
}

# shellcheck shell=sh
# Installed as gpus.sh, beside labels.awk. Usage: gpus.sh announce COUNT | is-offered | watch
set -u
PATH=$PATH:/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin
unset DOCKER_HOST DOCKER_CONTEXT DOCKER_TLS_VERIFY
here=$(dirname "$0") file=$(readlink -f /etc/docker/daemon.json)
listed() { # A file, because a pipe would stay open while nvidia-smi hangs in the driver.
  timeout -s KILL 30 nvidia-smi -L >"$here/list.$$" 2>/dev/null
  sed -n 's/^GPU .*(UUID: \(GPU-[0-9A-Za-z-]*\)).*/\1/p' "$here/list.$$"
  rm -f "$here/list.$$"
}
offered() {
  docker info --format '{{range .GenericResources}}{{with .NamedResourceSpec}}{{println .Kind .Value}}{{end}}{{end}}' 2>/dev/null |
    sed -n 's/^GPU //p'
}
configure() { # KEY ENTRIES
  cp -p "$file" "$file.$$" &&
    LABELS=$2 awk -v FILE="$file" "$(sed "s/labels/$1/g" "$here/labels.awk")" >"$file.$$" </dev/null &&
    { cmp -s "$file" "$file.$$" || mv "$file.$$" "$file"; }
  status=$?
  rm -f "$file.$$"
  return $status
}
case $1 in
  announce)
    entries=$(listed | head -n "$2" | sed 's/.*/"GPU=&"/')
    [ "$(echo "$entries" | grep -c .)" = "$2" ] && configure node-generic-resources "$entries" ;;
  is-offered)
    [ "$(offered)" = "$(grep -o '"GPU=[^"]*' "$file" | cut -d = -f 2)" ] ;;
  watch)
    echo $$ >"$here/pid"
    while sleep 10; do
      gpus=$(offered)
      [ "$gpus" ] || continue # The engine is not running.
      label=infrakit_gpus_missing=$(echo "$gpus" | grep -cvxF "$(listed; echo none)")
      labels=$(docker info --format '{{range .Labels}}{{println .}}{{end}}' 2>/dev/null) || continue
      # No label means 0. Docker 20.10 restarts the GPU tasks of a node whenever the node changes.
      reported=$(echo "$labels" | grep ^infrakit_gpus_missing= || echo infrakit_gpus_missing=0)
      [ "$reported" = "$label" ] || { configure labels "\"$label\"" && kill -HUP "$(cat /var/run/docker.pid)"; }
    done ;;
esac

# shellcheck shell=sh disable=SC2154,SC2086 # prune.rs sets `named`. Names of images have no spaces.
# Removes the oldest images until the disk has room. It removes no container and no volume.
set -euf
export PATH="$PATH:/usr/local/bin"
root=$(timeout 20 docker info --format '{{.DockerRootDir}}' 2>/dev/null) || exit 0
is_fuller_than() { [ "$(df --output=pcent "$root" | tr -cd 0-9)" -gt "$1" ]; }
is_fuller_than 85 || exit 0

# The engine asks the registry, with its own mirrors and proxy. It has no login, so a private image stays.
is_served() { curl -fs -m 20 -o /dev/null --unix-socket /var/run/docker.sock "http://docker/distribution/$1/json"; }

# Each repository in which the image has a tag must still serve it by its digest.
can_be_pulled() { # tags, digests
  [ -n "$2" ] || return 1
  for tag in $1; do
    case " $2" in *" ${tag%:*}@"*) ;; *) return 1 ;; esac
  done
  for digest in $2; do is_served "$digest" || return 1; done
}

kept=$(
  for name in $named; do docker image inspect --format '{{.Id}}' -- "$name" 2>/dev/null || :; done
  docker ps -aq | xargs -r docker container inspect --format '{{.Image}}'
)
# Other changes wait for this script, and the next run continues.
end=$(($(date +%s) + 60))
for id in $(docker image ls -q --no-trunc | uniq | tac); do
  if ! is_fuller_than 75 || [ "$(date +%s)" -gt $end ]; then break; fi
  case $kept in *"$id"*) continue ;; esac
  tags=$(docker image inspect --format '{{range .RepoTags}}{{.}} {{end}}' "$id") || continue
  digests=$(docker image inspect --format '{{range .RepoDigests}}{{.}} {{end}}' "$id") || continue
  can_be_pulled "$tags" "$digests" || continue
  # Without --force, Docker refuses an image that a new container uses. Its parent may have been built here.
  if docker image rm --no-prune ${tags:-$digests} >/dev/null; then logger -t infrakit "removed the image ${tags:-$digests}"; fi
done

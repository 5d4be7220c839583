# shellcheck shell=sh
# Prints an archive of this manager's Swarm state, while Docker keeps running.
#
# The Raft log only grows, so a copy is like the disk after a crash, unless the log is compacted or a key is rotated meanwhile.
set -eu
umask 077
fail() { echo "$*" >&2; exit 1; }
engine() { timeout 30 docker "$@"; }
layout() { find raft -type f ! -name '*.tmp' | sort; cat certificates/*; }

# A manager records on disk that a change is committed only with the next change, and a restore discards what is not recorded so.
# This update is that next change, and alters nothing.
commit_last_change() { engine node update "$(engine node inspect --format '{{.ID}}' self)" >/dev/null; }

# This call needs a quorum, without which the state may be of any age.
address=$(engine node inspect --format '{{.ManagerStatus.Addr}}' self)
settings=$(engine info --format '{{.Swarm.Cluster.Spec.EncryptionConfig.AutoLockManagers}} {{.DockerRootDir}}') ||
    fail "Docker has not reported the Swarm's settings; try again"
[ "${settings%% *}" = false ] ||
    fail "the Swarm has autolock, so its state is encrypted with an unlock key that a restore does not have;" \
        "run 'docker swarm update --autolock=false', or write 'Backups: none' and back up the Swarm yourself"
cd "${settings#* }/swarm"
# systemd removes the service's own /var/tmp.
copy=$(mktemp -d -p /var/tmp)
for _ in 1 2 3 4 5; do
    before=$(layout)
    if commit_last_change && cp -a --sparse=always certificates raft "$copy" && [ "$(layout)" = "$before" ]; then
        echo "${address%:*}" >"$copy/address"
        exec tar -C "$copy" --sparse --exclude '*.tmp' -cz .
    fi
    rm -rf "${copy:?}"/*
    sleep 2
done
fail "it has changed, or has refused an update, during each of five attempts"

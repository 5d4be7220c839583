#!/bin/sh
# The first process of each container that acts as a machine in swarm.py.
trap 'kill -TERM "$(cat /var/run/docker.pid)"; while pidof dockerd >/dev/null; do sleep 0.2; done; exit 0' TERM
mount -o remount,rw /sys
dockerd "$@" >>/var/log/dockerd.log 2>&1 &
# Some providers run the boot script at every start. The docker plugin does not, so the trials do it here.
if [ -e /var/lib/started ] && [ -e /var/lib/infrakit/init ]; then
    (sh /var/lib/infrakit/init; echo "exit $?") >/var/log/second-boot.log 2>&1 &
fi
touch /var/lib/started
while :; do
    sleep infinity &
    wait $!
done

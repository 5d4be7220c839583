# shellcheck shell=sh disable=SC2154 # claiming.rs sets `boot`.
# Runs in place of the boot script, which it leaves for the plugin to start after the reboot.
set -eu
export DEBIAN_FRONTEND=noninteractive NEEDRESTART_SUSPEND=1 DPKG_FORCE=security-mac,downgrade,confold
command -v apt-get >/dev/null || { echo "infrakit: Patch needs apt" >&2; exit 1; }
echo "infrakit: upgrading the packages"
end=$(($(date +%s) + 300))
until
    dpkg --configure -a || :
    # A new kernel is a new package. Unlike dist-upgrade, this removes none.
    apt-get -qq -o APT::Update::Error-Mode=any update && apt-get -qq -y --with-new-pkgs upgrade
do
    [ "$(date +%s)" -lt $end ] || exit 1
    sleep 5
done
next=${0%/*}/boot
printf %s "${boot:-#!/bin/sh}" >"$next.new"
chmod 700 "$next.new"
sync "$next.new"
mv "$next.new" "$next"
echo "infrakit: rebooting"
# The job first has to record its exit status.
systemd-run --quiet --on-active=1 --timer-property=AccuracySec=1 systemctl reboot --ignore-inhibitors

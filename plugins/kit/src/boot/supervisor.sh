# shellcheck shell=sh
# The subshell keeps the variables and the lock from commands that are appended to this script.
(
d=/var/lib/infrakit-boot unit=/etc/systemd/system/infrakit-boot.service
mkdir -p $d && chmod 700 $d && exec 9>$d/lock || exit
! command -v flock >/dev/null || flock 9
# After a reboot, `run` without its steps would report success.
rm -f $d/run $d/step-* $d/runs
: @STEPS@
# Google runs the script at every boot. After its first success, its result says nothing about the member.
cat $d/step-* | cksum >$d/sum
[ ! -e $d/finished ] || grep -qxFf $d/sum $d/finished || rm -f $d/finished $d/report-*
cat >$d/run <<'END'
d=${0%/*}
report() { [ -e $d/finished ] || for it in $d/report-*; do [ ! -e $it ] || sh -e $it $1 || return; done; }
fail() { echo "infrakit: the boot script failed: $1" >&2; report failed >/dev/null 2>&1; exit $2; }
echo >>$d/runs
for step in $d/step-*; do
  [ -e $step ] || break
  # A script that reboots its machine must not do so forever.
  [ $(wc -l <$d/runs) -le 5 ] || fail "it did not finish in five boots" 1
  $step || fail "exit status $?" $?
done
# The steps contain keys.
rm -f $d/step-*
tries=0
until report finished; do
  [ $((tries += 1)) -lt 300 ] || fail "cannot report its end to the cluster" 1
  sleep 2
done
cp $d/sum $d/finished
rm $d/run
END
chmod 700 $d/step-*
# cloud-init does not run a script again after a reboot. KillMode spares the daemons that the script starts.
if [ -d /run/systemd/system ]; then
  cat >$unit <<END
[Unit]
Wants=network-online.target
After=network-online.target cloud-config.service containerd.service docker.service
ConditionPathExists=$d/run
[Service]
ExecStart=/usr/bin/env flock -o $d/lock sh $d/run
KillMode=process
StandardOutput=journal+console
[Install]
WantedBy=multi-user.target
END
  systemctl -q --no-reload enable infrakit-boot && sync $d/* $unit
fi
sh $d/run 9>&-
) || exit

# shellcheck shell=sh
# The GPUs become generic resources of the engine, which reads those only when it starts.
# shellcheck disable=SC2154 # init.sh sets $file.
gpus=/etc/infrakit-gpus
mkdir -p $gpus
cat >$gpus/labels.awk <<'END'
@MERGE@
END
cat >$gpus/new <<'END'
@HELPER@
END
mv $gpus/new $gpus/gpus.sh # The watcher may be reading the old file.
until_true 300 sh $gpus/gpus.sh announce @COUNT@ ||
  fail "cannot announce @COUNT@ GPUs: check that nvidia-smi -L lists them, and that $file is valid"
stopped() { ! pidof dockerd >/dev/null; }
if answers && ! sh $gpus/gpus.sh is-offered; then
  service_do stop || true
  stopped || kill "$(cat /var/run/docker.pid)" || true
  until_true 60 stopped || fail "cannot restart Docker Engine to announce the GPUs"
fi
if [ -d /run/systemd/system ]; then
  # A machine that was stopped may start with other GPUs, so they are announced at every boot.
  cat >/etc/systemd/system/infrakit-gpus.service <<END
[Unit]
Before=docker.service
[Service]
ExecStartPre=-/bin/sh $gpus/gpus.sh announce @COUNT@
ExecStart=/bin/sh $gpus/gpus.sh watch
Restart=always
[Install]
WantedBy=multi-user.target
END
  systemctl daemon-reload
  systemctl -q enable --now infrakit-gpus
elif ! grep -qsF gpus.sh "/proc/$(cat $gpus/pid 2>/dev/null || echo 0)/cmdline"; then
  nohup sh $gpus/gpus.sh watch >/dev/null 2>&1 </dev/null &
fi

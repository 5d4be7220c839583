# shellcheck shell=sh disable=SC2154 # common.sh and install.rs set the variables.
needs_runtime || { echo "keeping containerd $(present_containerd)"; exit 0; }
write_file "$state/installing-runtime" </dev/null
locate_runtime
get() { # path, key, file
  expected=$(echo "$checksums" | sed -n "s|^$2 ||p")
  [ -n "$expected" ] || refuse "Install.Runtime.Checksums has no entry $2; add it"
  download "$1" "$3" Install.Runtime
  verify "$3" "$2" "$expected" "the spec" Install.Runtime
}
work=$state/runtime
rm -rf "$work" && mkdir -p "$work/bin" /usr/local/bin
get "$containerd_path" "$containerd/$architecture/containerd" "$work/archive"
get "$runc_path" "$runc/$architecture/runc" "$work/bin/runc"
tar -xzf "$work/archive" -C "$work" --no-same-owner
for program in containerd containerd-shim-runc-v2 ctr runc; do write_file /usr/local/bin/$program 755 <"$work/bin/$program"; done
rm -r "$work"

systemctl cat containerd.service >/dev/null 2>&1 ||
  printf '[Unit]\nDescription=containerd container runtime\n[Install]\nWantedBy=multi-user.target\n' | write_file "$units/containerd.service"
# This also takes over the unit of a package that is too old.
write_file "$units/containerd.service.d/kubernetes-runtime.conf" <<END
[Unit]
After=network.target dbus.service
[Service]
ExecStart=
ExecStart=/usr/local/bin/containerd
Type=notify
Delegate=yes
KillMode=process
Restart=always
RestartSec=5
LimitNPROC=infinity
LimitCORE=infinity
TasksMax=infinity
OOMScoreAdjust=-999
END
rm "$state/installing-runtime"

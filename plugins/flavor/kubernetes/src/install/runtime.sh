# shellcheck shell=sh disable=SC2154 # common.sh and install.rs set the variables.
runtime_programs='containerd containerd-shim-runc-v2 ctr runc'
runtime_unit=$units/containerd.service.d/kubernetes-runtime.conf
get() { # path, key, file
  expected=$(echo "$checksums" | sed -n "s|^$2 ||p")
  [ -n "$expected" ] || refuse "Install.Runtime.Checksums has no entry $2; add it"
  download "$1" "$3" Install.Runtime
  verify "$3" "$2" "$expected" "the spec" Install.Runtime
}
fetch_runtime() { # directory
  locate_runtime
  rm -rf "$1" && mkdir -p "$1/bin"
  get "$containerd_path" "$containerd/$architecture/containerd" "$1/archive"
  get "$runc_path" "$runc/$architecture/runc" "$1/bin/runc"
  tar -xzf "$1/archive" -C "$1" --no-same-owner
}
install_runtime() { # directory
  for program in $runtime_programs; do write_file "/usr/local/bin/$program" 755 <"$1/bin/$program"; done
  systemctl cat containerd.service >/dev/null 2>&1 ||
    printf '[Unit]\nDescription=containerd container runtime\n[Install]\nWantedBy=multi-user.target\n' | write_file "$units/containerd.service"
  # This also takes over the unit of a package that is too old.
  write_file "$runtime_unit" <<END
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
}

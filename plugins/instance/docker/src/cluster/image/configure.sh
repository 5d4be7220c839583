#!/bin/sh
# Adapts the image's services to a container.
set -eu
units=/etc/systemd/system
put() { mkdir -p "${1%/*}" && cat >"$1" && chmod "${2:-644}" "$1"; }

# These units would manage the host's kernel, disks or terminals, or the network that Docker has configured.
for unit in systemd-binfmt.service proc-sys-fs-binfmt_misc.automount proc-sys-fs-binfmt_misc.mount systemd-modules-load.service \
    systemd-pstore.service systemd-random-seed.service sys-kernel-config.mount sys-kernel-debug.mount sys-kernel-tracing.mount \
    fstrim.timer getty.target console-getty.service systemd-networkd.service systemd-networkd-wait-online.service \
    systemd-resolved.service sys-fs-fuse-connections.mount; do
    ln -sfn /dev/null $units/$unit
done
printf '[Journal]\nReadKMsg=no\nAudit=\nSystemMaxUse=64M\n' | put /etc/systemd/journald.conf.d/machine.conf
# The Kubernetes flavor runs HAProxy in a unit of its own.
rm -f $units/multi-user.target.wants/haproxy.service $units/timers.target.wants/apt-daily*.timer

# Docker's resolver listens on loopback, where the machine's own containers cannot reach it.
put $units/machine-dns.service <<'END'
[Unit]
Description=DNS forwarder to the host engine's resolver
Before=containerd.service docker.service infrakit-boot.service
[Service]
Type=forking
ExecStart=/usr/sbin/dnsmasq --conf-file=/run/machine/dnsmasq.conf --bind-interfaces --no-hosts --no-resolv --server=127.0.0.11
Restart=always
[Install]
WantedBy=multi-user.target
END
systemctl -q enable machine-dns.service

# Without CAP_SYS_RESOURCE, no pod may lower its OOM score. The flavor writes the file during the boot.
put $units/containerd.service.d/machine.conf <<'END'
[Service]
ExecStartPre=-sed -i -e /restrict_oom_score_adj/d -e "/sandbox_image/a restrict_oom_score_adj = true" /etc/containerd/config.toml
END

# The plugin starts the boot script together with the container, but the script needs systemd.
put /usr/lib/infrakit/before-init 755 <<'END'
#!/bin/sh
timeout 300 sh -c 'until [ -S /run/systemd/private ] && systemctl -q is-active basic.target; do sleep 0.5; done' && exit
echo "systemd did not start within five minutes; the host's fs.inotify.max_user_instances may be too low"
exit 1
END

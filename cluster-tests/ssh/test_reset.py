"""What a reset leaves alone."""

import pytest
from hosts import INSTALL, SshPlugin, eventually
from plugin import PluginError


@pytest.mark.parametrize(
    "file", ["/etc/kubernetes/kubelet.conf", "/var/lib/kubelet/pods/a", "/var/lib/docker/swarm/docker-state.json", "/var/lib/infrakit/db"]
)
def test_a_host_of_another_cluster_is_refused(take, tmp_path, file):
    [host] = take(1)
    host.sh(f"install -D /dev/null {file}")
    with SshPlugin(tmp_path, [host]) as plugin, pytest.raises(PluginError, match=f"already belongs to a cluster, because {file}"):
        plugin.provision()
    host.sh(f"rm -d {file} $(dirname {file})")


def test_a_swarm_node_with_its_data_directory_in_a_flag_is_refused(scratch_host, tmp_path):
    unit = "[Service]\nExecStart=\n# --data-root /old\nExecStart=/usr/sbin/dockerd -H fd:// --data-root /var/lib/docker/own"
    scratch_host.sh(f"""echo '{unit}' | install -D -m 644 /dev/stdin /etc/systemd/system/docker.service.d/own.conf
        {INSTALL} docker.io docker-cli; docker swarm init --default-addr-pool 10.192.0.0/12""")
    with SshPlugin(tmp_path, [scratch_host]) as plugin:
        for action in "start", "stop":
            scratch_host.sh(f"systemctl {action} docker.socket docker")
            with pytest.raises(PluginError, match="because /var/lib/docker/own/swarm"):
                plugin.provision()


def test_a_reset_keeps_older_files_and_never_deletes_through_a_mount(take, tmp_path):
    [host] = take(1)
    host.sh("""mkdir -p /srv/volume /opt/cni/bin '/opt/cni/old [disk]'; touch /opt/cni/bin/old
        mount --bind /srv/volume '/opt/cni/old [disk]'; printf '/old none swap sw\n#/off none swap sw\n' >/etc/fstab""")
    volume = "'/var/lib/kubelet/pods/a b'"
    script = f"""mkdir -p /var/lib/infrakit-kubernetes /var/lib/etcd /etc/docker {volume}
        mount --bind /srv/volume {volume}; mount --bind /srv/volume /var/lib/etcd; ln -s /srv/volume /etc/kubernetes
        sed -i 's,^/old,#&,' /etc/fstab; echo '# later' >>/etc/fstab
        sleep 4321 &
        touch /opt/cni/bin/new /etc/docker/not-ours /srv/volume/data"""
    with SshPlugin(tmp_path, [host]) as plugin:
        instance = plugin.claim(Init=script)
        eventually("the script has run", lambda: host.has("/srv/volume/data"))
        host.sh(f"systemd-run -q --unit busy --service-type exec --working-directory {volume} sleep 1000")
        eventually("the reset fails", lambda: "target is busy" in str(pytest.raises(PluginError, plugin.destroy, instance).value))
        assert instance in plugin.listed()
        host.sh("systemctl stop busy")
        plugin.release(instance)
    assert host.sh("ls -A /opt/cni/bin; ls -A /var/lib/kubelet; ls /srv/volume; ls /etc/docker") == "old\ndata\nnot-ours"
    assert host.sh("cat /etc/fstab") == "/old none swap sw\n#/off none swap sw\n# later"
    assert "sleep 4321" not in host.sh("ps ax")
    host.sh("umount /opt/cni/old* /var/lib/etcd; rm -r /opt/cni /var/lib/etcd /etc/docker /srv/volume; : >/etc/fstab")


def test_a_reset_continues_after_a_power_cut(take, tmp_path):
    [host] = take(1)
    with SshPlugin(tmp_path, [host]) as plugin:
        instance = plugin.claim(properties={"Reset": ["rm /srv/begun || { touch /srv/begun; sleep 1000; }"]})
        connection = plugin.send("Destroy", Instance=instance)
        eventually("the reset has begun", lambda: host.has("/srv/begun"))
        connection.close()
        host.power_cycle()
        eventually("the host is released", lambda: not plugin.instances())
    assert not host.has("/srv/begun")


def test_a_package_of_the_users_own_script_stays_complete(take, tmp_path):
    [host] = take(1)
    script = """mkdir -p /var/lib/infrakit-kubernetes /run/own/DEBIAN /run/own/opt/cni; cd /run; touch own/opt/cni/own
        printf 'Package: own\nVersion: 1\nArchitecture: all\n' >own/DEBIAN/control; dpkg-deb -b own; dpkg -i own.deb; touch /opt/cni/new"""
    with SshPlugin(tmp_path, [host]) as plugin:
        instance = plugin.claim(Init=script)
        eventually("the script has run", lambda: host.has("/opt/cni/new"))
        plugin.release(instance)
    assert host.sh("ls /opt/cni; dpkg --purge own >/dev/null") == "own"


def test_a_member_with_a_full_disk_is_destroyed(take, tmp_path):
    [host] = take(1)
    host.sh("mount --mkdir -t tmpfs -o size=4m none /var/lib/infrakit-ssh")
    with SshPlugin(tmp_path, [host]) as plugin:
        instance = plugin.claim()
        host.sh("! head -c 5M /dev/zero >/var/lib/infrakit-ssh/filler")
        plugin.release(instance)
    host.sh("umount /var/lib/infrakit-ssh")

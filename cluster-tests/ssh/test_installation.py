"""The flavors' installation steps and their reset, on a host that has software of its own. No cluster is needed."""

import json
import shlex
from contextlib import contextmanager
from pathlib import Path

import pytest
from hosts import INSTALL, SshPlugin, build_package, eventually
from plugin import PluginError
from support import Failed

PLUGINS = Path(__file__).parents[2] / "plugins"


def step(files, **variables):
    values = "".join(f"{name}={shlex.quote(value)}\n" for name, value in variables.items())
    text = values + "".join((PLUGINS / it).read_text() for it in [*(f"kit/src/boot/{it}.sh" for it in ("apt", "write_file", "kernel_limits")), *files])
    return f"INFRAKIT_BOOT_DIR=/var/lib/infrakit-boot sh -c {shlex.quote(text)} >/run/step.log 2>&1 || {{ tail -n 5 /run/step.log >&2; exit 1; }}"


def docker_step(config=None):
    config = json.dumps(config) if config else ""
    return step(["flavor/swarm/src/install.sh"], package="docker.io", version="", sources="", config=config, default_config="{}")


def kubernetes_step(name, **variables):
    return step([f"flavor/kubernetes/src/install/{it}.sh" for it in ("common", "download", name)], containerd="", **variables)


def packages_step(pinned=""):
    return kubernetes_step("packages", programs="", pinned=pinned)


@contextmanager
def member(directory, host, flavor):
    """Claims the host with the word by which a reset recognizes the flavor's steps, and releases it."""
    word = {"swarm": "infrakit_swarm", "kubernetes": "infrakit-kubernetes"}[flavor]
    with SshPlugin(directory, [host]) as plugin:
        instance = plugin.claim(Init=f"mkdir -p /var/lib/infrakit-boot; echo {word} >/var/lib/infrakit-boot/step-1")
        eventually("the script has run", lambda: host.has("/var/lib/infrakit-boot/step-1"))
        yield
        plugin.release(instance)


def test_containerd_is_pinned_and_waits_for_the_locks_of_apt(scratch_host, tmp_path):
    host = scratch_host
    locker = "import fcntl, sys, time; files = [open(it, 'w') for it in sys.argv[1:]]; [fcntl.lockf(it, fcntl.LOCK_EX) for it in files]; time.sleep(12)"
    with member(tmp_path, host, "kubernetes"), pytest.raises(Failed, match=r"apt has no containerd 1\.7\.2 \(it has: 1\.7\.24"):
        host.sh(packages_step("1.7.2"))
    with member(tmp_path, host, "kubernetes"):
        host.sh(f'systemd-run -q python3 -c "{locker}" /var/lib/dpkg/lock-frontend /var/lib/apt/lists/lock')
        eventually("apt is locked", lambda: "python3" in host.sh("lslocks"))
        host.sh(packages_step("1.7"))
        assert "Could not get lock" in host.sh("cat /run/step.log")
        host.sh(packages_step("1.7.24"))
        assert host.sh("apt-mark showhold") == "containerd\nrunc"
    assert not host.has("/usr/bin/containerd")


def test_an_installation_removes_no_package(scratch_host, tmp_path):
    host = scratch_host
    host.sh(build_package("own", "Conflicts: containerd"))
    with member(tmp_path, host, "swarm"), pytest.raises(Failed, match="would remove own"):
        host.sh(docker_step())
    with member(tmp_path, host, "kubernetes"):
        host.sh(f"cat >/run/step <<'SCRIPT'\n{packages_step()}\nSCRIPT\nsystemd-run -q --unit infrakit-boot bash /run/step")
        eventually("apt refuses", lambda: "remove is disabled" in host.sh("cat /run/step.log"))
    assert "ok installed" in host.sh("dpkg -s own")


@pytest.mark.parametrize("is_needed", [False, True])
def test_volumes_always_stay_and_docker_only_if_a_later_package_needs_it(scratch_host, tmp_path, is_needed):
    host = scratch_host
    with member(tmp_path, host, "swarm"):
        host.sh(f"{docker_step()}; docker volume create --label a=b own; echo row >/var/lib/docker/volumes/own/_data/rows")
        host.sh(build_package("own", "Depends: docker.io" if is_needed else ""))
    assert host.has("/usr/sbin/dockerd") == host.has("/var/lib/docker/network") == is_needed
    with member(tmp_path, host, "swarm"):
        host.sh(docker_step())
        assert host.sh("cat $(docker volume ls -f label=a=b --format '{{.Mountpoint}}')/rows") == "row"
    assert host.has("/var/lib/docker/network") == is_needed
    assert host.sh("cat /var/lib/docker/volumes/own/_data/rows") == "row"


def test_a_probe_needs_the_members_hosts_and_knows_what_their_reset_removes(take, tmp_path):
    hosts = take(3)
    with SshPlugin(tmp_path, hosts) as plugin:

        def refusal(script):
            def result():
                try:
                    plugin.call("Preflight.Check", Spec=plugin.spec(), Probe=script)
                except PluginError as error:
                    return error.error_class == "InvalidSpec" and str(error)
                return "none"

            return eventually("the probe has ended", result)

        plugin.claim(LogicalID=hosts[0].name)
        hosts[0].sh("touch /usr/local/bin/kubeadm")
        assert refusal("sleep 9") == "none"
        found = refusal('echo "lacks$INFRAKIT_REMOVED_PROGRAMS"; [ "$INFRAKIT_REMOVED_PROGRAMS" = "  " ]')
        hosts[0].sh("rm /usr/local/bin/kubeadm")
        assert "on host `h1`: lacks kubeadm" in found
        with hosts[1].unreachable():
            assert refusal("true") == "none"
        with hosts[0].unreachable():
            assert "must be usable" in refusal("true")


def test_an_engine_keeps_its_data_directory_and_gets_its_settings_back(scratch_host, tmp_path):
    host, own = scratch_host, {"data-root": "/var/lib/docker/own"}
    host.sh(f"mkdir /etc/docker; echo '{json.dumps(own)}' >/etc/docker/daemon.json; {INSTALL} docker.io docker-cli; docker volume create own")
    process = host.sh("pidof dockerd")
    with member(tmp_path, host, "swarm"):
        for config, error in ({"debug": True}, "sets data-root"), (own | {"colour": "red"}, "rejects Engine.Config"):
            with pytest.raises(Failed, match=error):
                host.sh(docker_step(config))
        host.sh(docker_step())
    assert host.sh("pidof dockerd") == process
    with member(tmp_path, host, "swarm"):
        host.sh("export https_proxy=http://127.0.0.1:1; " + docker_step({"data-root": "/var/lib/docker/other"}))
    assert host.sh("docker volume ls -q; docker info --format '{{.HTTPSProxy}}'") == "own"


def test_a_reset_restores_what_the_kubernetes_steps_replace(scratch_host, tmp_path):
    host = scratch_host
    files = "/usr/local/bin/kube{ctl,adm} /etc/containerd/{config,certs.d/a.test/hosts}.toml /etc/modules-load.d/kubernetes.conf"
    host.sh(f"""{INSTALL} containerd; for it in {files}; do echo '# own' | install -D -m 600 /dev/stdin $it; done
        ln -sf /bin/true /usr/local/bin/kubeadm; echo 'root = "/var/lib/containerd/own"' >/etc/containerd/config.toml
        systemctl restart containerd; ctr namespaces create own""")
    state = f"stat -c '%N %a %s' {files}; ctr namespaces list -q | grep -x own"
    before = host.sh(state)
    with member(tmp_path, host, "kubernetes"):
        host.sh(kubernetes_step("system", allows_swap="true", subnets=""))
        host.sh(kubernetes_step("programs", version="v1.34.3", mirror="https://files.test/release", checksums=""))
        host.sh(kubernetes_step("containerd", version="v1.34.3", repository="", registries="a.test https://files.test/v2/hub\n", direct=""))
        assert "own" in host.sh("ctr namespaces list -q")
        pull = "ctr --debug content fetch --hosts-dir /etc/containerd/certs.d a.test/pause:missing 2>&1 || :"
        assert "files.test/v2/hub/pause/manifests/" in host.sh(pull)
    assert host.sh(state) == before


def test_ipv6_forwarding_keeps_the_route_of_a_router_advertisement(scratch_host):
    host = scratch_host
    host.sh("""ip netns add router; ip link add wan.1 up type veth peer lan netns router
        ip -n router link set lan up; ip -n router address add fe80::1/64 dev lan nodad""")
    advertise = """from socket import *
it = socket(AF_INET6, SOCK_RAW, IPPROTO_ICMPV6)
it.setsockopt(IPPROTO_IPV6, IPV6_MULTICAST_HOPS, 255)
it.sendto(bytes([134, 0, 0, 0, 64, 0, 9, 0]) + bytes(8), ('ff02::1', 0, 0, if_nametoindex('lan')))"""
    eventually("the host has a route", lambda: host.sh(f'nsenter --net=/run/netns/router python3 -c "{advertise}"; ip -6 route show default'))
    for _ in range(2):
        host.sh(kubernetes_step("system", allows_swap="true", subnets="fd00::/56"))
        assert host.sh("ip -6 route show default")
        assert "accept_ra = 2" in host.sh("cat /etc/sysctl.d/zz-kubernetes.conf")


def test_a_volume_whose_server_is_gone_does_not_block_the_reset(scratch_host, tmp_path):
    host, volume = scratch_host, "/var/lib/kubelet/pods/a"
    # Nothing answers this file system's requests.
    mount = f"exec 3<>/dev/fuse; mount -cit fuse -o fd=3,rootmode=40000,user_id=0,group_id=0 gone {volume}; sleep 1000"
    with member(tmp_path, host, "kubernetes"):
        host.sh(f"mkdir -p {volume}; [ -e /dev/fuse ] || mknod /dev/fuse c 10 229; systemd-run -q bash -c '{mount}'")
        eventually("the volume is mounted", lambda: volume in host.sh("cat /proc/mounts"))
    assert not host.has(volume)


def test_a_path_that_an_older_plugin_did_not_record_is_kept(scratch_host, tmp_path):
    host = scratch_host
    host.sh("install -D /dev/null /opt/cni/own")
    with member(tmp_path, host, "kubernetes"):
        host.sh("cd /var/lib/infrakit-ssh/member/before; sed -zi '/^.opt.cni/d' paths; touch roots; sed -i '/^.opt.cni/d' roots")
    assert host.has("/opt/cni/own")

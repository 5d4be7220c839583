"""The disks of Vagrant's machines. Stand-ins replace Vagrant and the hypervisors' tools, and log every change."""

import os
import time

import pytest
from front import Front
from plugin import Plugin
from test_contract import failure

STAND_IN = """#!/bin/sh
[ "$1" != --connect ] || shift 2
case "$1 $2" in
up*) id=.vagrant/machines/default/${3#*=}/id; mkdir -p "${id%/id}"; printf vm >"$id"; : >"$HOME/box.vmdk" ;;
'list vms') echo '"web" {vm}' ;;
'list --all') echo vm ;;
domstate*) echo running ;;
list* | showvminfo* | dumpxml*) cat "$HOME/$1" ;;
*) [ ! -e "$HOME/refuse-$1" ] || { echo "the machine is locked" >&2; exit 1; }; echo "$*" >>"$HOME/changes" ;;
esac
"""
DESTROY = "destroy --no-color --force"


class Vagrant(Front):
    KIND = "vagrant"

    def properties(self):
        return {"Box": "debian/12"}

    def environment(self):
        return {"PATH": f"{self.directory}:{os.environ['PATH']}"}

    def plugin(self, provider):
        for name in ["vagrant", "VBoxManage", "virsh"]:
            self.write(name, STAND_IN)
            (self.directory / name).chmod(0o755)
        return Plugin(self, options={"dir": self.directory / "machines", "provider": provider, "refresh": "never"})

    def write(self, name, text=""):
        (self.directory / name).write_text(text)

    def changes(self):
        return (self.directory / "changes").read_text().splitlines()

    def set_media(self, *attached):
        """A machine with a snapshot and a DVD. The name of a medium is also its UUID."""
        parents = {"box": "base", "box-diff": "box", "data": "base", "data-diff": "data"}
        paths = {it: self.directory / ("" if it == "box" else "other") / f"{it}.vmdk" for it in parents}
        self.write("list", "".join(f"UUID:    {it}\nParent UUID:    {parents[it]}\nLocation:    {paths[it]}\n\n" for it in parents))
        slots = "".join(f'"SATA Controller-ImageUUID-{port}-0"="{it}"\n' for port, it in enumerate([*attached, "dvd"]))
        self.write("showvminfo", f'CfgFile="{self.directory}/web.vbox"\nVMState="running"\n{slots}SnapshotUUID="first"\n')

    def set_domain(self, *disks):
        lines = ["<domain type='kvm'>", "  <name>web</name>"]
        for letter, (file, alias) in zip("abcd", disks, strict=False):
            fields = [f"source file='/images/{file}'", f"target dev='vd{letter}' bus='virtio'", f"alias name='{alias}'"]
            lines += ["    <disk type='file' device='disk'>", *(f"      <{it}/>" for it in fields), "    </disk>"]
        self.write("dumpxml", "\n".join([*lines, "</domain>"]))


FRONT = Vagrant


def test_virtualbox_keeps_a_disk_that_was_attached_later(front):
    with front.plugin("virtualbox") as plugin:
        instance = plugin.provision()
        # The times of files are compared in whole seconds.
        time.sleep(1.1)
        (front.directory / "other").mkdir()
        for name in ["box-diff", "data", "data-diff"]:
            front.write(f"other/{name}.vmdk")
        front.set_media("box-diff", "data-diff")
        assert "delete the snapshots" in str(failure(plugin.destroy, instance))
        front.set_media("box-diff", "data")
        plugin.destroy(instance)
    detach = "storageattach vm --storagectl SATA Controller --port 1 --device 0 --medium none"
    assert front.changes() == ["controlvm vm poweroff", detach, DESTROY]


@pytest.mark.parametrize("aliases", [("ua-box-volume-0", "ua-disk-volume-0"), ("virtio-disk0", "virtio-disk1")])
def test_libvirt_keeps_a_disk_that_was_attached_later(front, aliases):
    front.set_domain(("web.img", aliases[0]), ("web-vdb.qcow2", aliases[1]), ("web-1.qcow2", "virtio-disk2"))
    with front.plugin("libvirt") as plugin:
        instance = plugin.provision()
        front.write("refuse-destroy")
        assert "is locked" in str(failure(plugin.destroy, instance))
        (front.directory / "refuse-destroy").rename(front.directory / "refuse-detach-disk")
        assert "is locked" in str(failure(plugin.destroy, instance))
        (front.directory / "refuse-detach-disk").unlink()
        plugin.destroy(instance)
    assert front.changes() == ["destroy vm", "destroy vm", "detach-disk vm vdc --config", DESTROY]


@pytest.mark.parametrize("provider", ["virtualbox", "libvirt", "docker"])
def test_a_machine_with_only_its_own_disks_is_left_to_vagrant(front, provider):
    front.set_media("box")
    front.set_domain(("web.img", "ua-box-volume-0"))
    with front.plugin(provider) as plugin:
        plugin.destroy(plugin.provision())
    assert front.changes() == [DESTROY]

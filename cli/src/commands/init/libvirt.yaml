  # Each member is a libvirt domain with its own copy-on-write disk.
  Instance:
    Plugin: libvirt
    Properties:
      XML: |
        <domain type='kvm'>
          <memory unit='GiB'>1</memory>
          <os><type>hvm</type></os>
          <devices><interface type='network'><source network='default'/><model type='virtio'/></interface></devices>
        </domain>
      Disk:
        Image: IMAGE # a qcow2 image with cloud-init, on libvirt's host
      ConsoleLog: true # for `infrakit logs`

  # Each member is one of the machines that machines.yaml declares. The plugin reads REDFISH_USERNAME and REDFISH_PASSWORD.
  Instance:
    Plugin: redfish
    Properties:
      boot:
        prefix: IMAGE # of LinuxKit's files: PREFIX-kernel, PREFIX-initrd.img and PREFIX-cmdline
      # pool: workers

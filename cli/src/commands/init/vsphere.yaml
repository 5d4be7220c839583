  # Each member is a clone of a template in vCenter. The plugin reads GOVC_URL, GOVC_USERNAME and GOVC_PASSWORD.
  Instance:
    Plugin: vsphere
    Properties:
      Template: IMAGE # with cloud-init and VMware Tools
      Cluster: cluster1 # or Hostname, for one ESXi host
      Datastore: datastore1
      # CPUs: 2
      # Memory: 4096

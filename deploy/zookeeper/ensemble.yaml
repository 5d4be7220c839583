# A ZooKeeper ensemble whose members are containers.
#
# `deploy/zookeeper-demo` sets these variables:
#   network  the first three octets of every IP address
#   members  the number of members
#   plugin   the instance plugin, docker or vagrant
{{ $network := var "network" }}
kind: group
metadata:
  name: zookeeper
properties:
  Allocation:
    LogicalIDs:
      {{- range until (int (var "members")) }}
      - {{ $network }}.{{ add 11 . }}
      {{- end }}
  Instance:
    Plugin: {{ var "plugin" }}
    Properties:
      {{- if eq (var "plugin") "vagrant" }}
      Box: infrakit-test:zookeeper-box
      {{- else }}
      Config:
        Image: infrakit-test:zookeeper
        # When the container restarts, start ZooKeeper if it is already configured.
        Cmd: [sh, -c, "[ ! -e /var/lib/zookeeper/zoo.cfg ] || /etc/init.d/zookeeper start; exec sleep infinity"]
      HostConfig: {Init: true, NetworkMode: infrakit-zookeeper-demo}
      NetworkAttachments: [{Name: infrakit-zookeeper-demo}]
      {{- end }}
  Flavor:
    Plugin: zookeeper
    Properties:
      Type: member
      Password: secret://zookeeper
  Healing:
    AbsentFor: 5s                # replace a container that Docker has not listed for this long

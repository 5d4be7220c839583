# A ZooKeeper ensemble whose members are containers. `deploy/zookeeper-demo` gives the variables: `network`, the first
# three parts of all addresses, `members`, their number, and `plugin`: docker or vagrant.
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
        # What is configured runs again when the container does.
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
    AbsentFor: 5s                # a container that the engine does not list is gone, and another takes its place

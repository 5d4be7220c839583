# A Docker Swarm with three managers and a group of workers. Containers act as the machines. Each manager machine also
# runs an InfraKit manager, so the cluster creates, heals and updates its own machines.
#
# `deploy/swarm/bootstrap-demo` sets these variables:
#   network  the first three octets of every IP address
#   workers  the number of workers
#   socket   the socket of the Docker engine that runs the containers
{{ $network := var "network" }}
kind: group
metadata:
  name: managers
properties:
  Allocation:
    LogicalIDs: ["{{ $network }}.11", "{{ $network }}.12", "{{ $network }}.13"]
  Instance:
    Plugin: docker
    Properties:
      Config:
        Image: infrakit-swarm-demo
        Volumes: {/var/lib/docker: {}}
      HostConfig:
        # The permissions that Docker needs inside a container. They are narrower than `--privileged`.
        NetworkMode: infrakit-swarm-demo
        Init: true
        CapAdd: [ALL]
        CapDrop: [SYS_RESOURCE]
        SecurityOpt: [seccomp=unconfined, apparmor=unconfined, systempaths=unconfined]
        CgroupnsMode: host
        Tmpfs: {/run: ""}
        Binds: ["/sys/fs/cgroup:/sys/fs/cgroup:rw", "{{ var "socket" }}:/run/provider.sock"]
      NetworkAttachments: [{Name: infrakit-swarm-demo}]
  Flavor:
    Plugin: combo
    Properties:
      - Plugin: swarm/manager
        Properties: {SwarmJoinIP: "{{ $network }}.11"}
      - Plugin: vanilla
        Properties:
          Init:
            # InfraKit fills in the managers' addresses and a single-use join token for this machine.
            - |
              mkdir -p /etc/infrakit
              (umask 077; echo infrakit://join-token >/etc/infrakit/token)
              cat >/etc/infrakit/infrakit.yaml <<CONFIG
              name: "m-$(hostname)"
              instance: "$(hostname)"
              instance-plugin: docker
              data-dir: /var/lib/infrakit
              listen: 0.0.0.0:7701
              advertise: $(hostname -i):7701
              join: [infrakit://managers]
              token-file: /etc/infrakit/token
              CONFIG
              machine manager
            # Create a local image for Swarm services, so that the demo needs no registry.
            - tar -C / -hc bin/busybox | docker import - busybox
  Healing:
    Start: true                  # start a machine that has stopped
    AbsentFor: 5s                # replace a machine that Docker has not listed for this long
---
kind: group
metadata:
  name: workers
properties:
  Allocation:
    Size: {{ var "workers" }}
  Instance:
    Plugin: docker
    Properties:
      Config:
        Image: infrakit-swarm-demo
        Volumes: {/var/lib/docker: {}}
      HostConfig:
        NetworkMode: infrakit-swarm-demo
        Init: true
        CapAdd: [ALL]
        CapDrop: [SYS_RESOURCE]
        SecurityOpt: [seccomp=unconfined, apparmor=unconfined, systempaths=unconfined]
        CgroupnsMode: host
        Tmpfs: {/run: ""}
        Binds: ["/sys/fs/cgroup:/sys/fs/cgroup:rw"]
      NetworkAttachments: [{Name: infrakit-swarm-demo}]
  Flavor:
    Plugin: combo
    Properties:
      - Plugin: swarm/worker
        Properties: {SwarmJoinIP: "{{ $network }}.11"}
      - Plugin: vanilla
        Properties:
          Init: ["tar -C / -hc bin/busybox | docker import - busybox"]
  Healing:
    Start: true

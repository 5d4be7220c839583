kind: cluster
metadata:
  name: prod
options:
  Groups:
  - prod-control-plane
  - prod-arm
  - prod-general
  Resolved:
    ControlPlaneRunsPods: "false"
    Layout: "3"
    SSHKey: ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIAEBAQEBAQEBAQEBAQEBAQEBAQEBAQEBAQEBAQEBAQEB
    Variables: HCLOUD_TOKEN HCLOUD_ENDPOINT
    hetzner.architecture.cax11: arm64
    hetzner.architecture.cx23: amd64
    hetzner.architecture.cx33: amd64
    hetzner.cores.cax11: "2"
    hetzner.cores.cx23: "2"
    hetzner.cores.cx33: "4"
    hetzner.default-image: debian-13
    hetzner.image.debian-13.amd64: "3"
    hetzner.image.debian-13.arm64: "4"
    hetzner.network-zone.nbg1: eu-central
properties:
  Access:
    From:
    - "0.0.0.0/0"
    PublicPorts:
    - 443
    SSHKey: ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIAEBAQEBAQEBAQEBAQEBAQEBAQEBAQEBAQEBAQEBAQEB
  ControlPlane:
    LoadBalancer: true
    Type: cx33
  Provider:
    Location: nbg1
    Options: {}
    Plugin: hetzner
  Swarm: {}
  Workers:
    arm:
      Max: 5
      Type: cax11
    general:
      Size: 2
      Type: cx23
---
kind: resource
metadata:
  name: prod
properties:
  api:
    plugin: hetzner/load-balancer
    properties:
      label_selector: infrakit.group=prod-control-plane,infrakit.part-of=prod
      load_balancer_type: lb11
      location: nbg1
      network: "@depend('network/ID')@"
      services:
      - listen_port: 7701
    tags:
      infrakit.part-of: prod
  firewall:
    plugin: hetzner/firewall
    properties:
      rules:
      - direction: in
        port: 443
        protocol: tcp
        source_ips:
        - "0.0.0.0/0"
        - "::/0"
    tags:
      infrakit.part-of: prod
  firewall-api:
    plugin: hetzner/firewall
    properties:
      rules:
      - direction: in
        port: 22
        protocol: tcp
        source_ips:
        - "0.0.0.0/0"
      - direction: in
        port: 7701
        protocol: tcp
        source_ips:
        - "0.0.0.0/0"
    tags:
      infrakit.part-of: prod
  network:
    plugin: hetzner/network
    properties:
      ip_range: "10.0.0.0/16"
      subnets:
      - ip_range: "10.0.0.0/16"
        network_zone: eu-central
    tags:
      infrakit.part-of: prod
  placement:
    plugin: hetzner/placement-group
    properties:
      type: spread
    tags:
      infrakit.part-of: prod
  root-key:
    plugin: hetzner/ssh-key
    properties: {}
    tags:
      infrakit.part-of: prod
---
kind: group
metadata:
  name: prod-control-plane
properties:
  Allocation:
    Size: 3
  Flavor:
    Plugin: combo
    Properties:
    - Plugin: vanilla
      Properties:
        Tags:
          infrakit.part-of: prod
    - Plugin: swarm/manager
      Properties:
        AddressPool: "10.192.0.0/12"
        BootService:
          Architecture: amd64
          AuthorizedKeys:
          - ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIAEBAQEBAQEBAQEBAQEBAQEBAQEBAQEBAQEBAQEBAQEB
          Manager:
            Environment:
              HCLOUD_ENDPOINT: secret://cluster.variable.HCLOUD_ENDPOINT
              HCLOUD_TOKEN: secret://cluster.variable.HCLOUD_TOKEN
            Files: {}
            Options:
              hetzner.namespace: infrakit.part-of=prod
  Healing:
    AbsentFor: "30s"
    Replace: true
    Start: true
  Instance:
    Plugin: hetzner
    Properties:
      firewalls:
      - "@depend('prod/firewall/ID')@"
      - "@depend('prod/firewall-api/ID')@"
      image: "3"
      location: nbg1
      networks:
      - "@depend('prod/network/ID')@"
      placement_group: "@depend('prod/placement/ID')@"
      require_private_address: true
      server_type: cx33
      ssh_keys:
      - "@depend('prod/root-key/Properties/name')@"
  Updating:
    HealthyDeadline: "15m"
---
kind: group
metadata:
  name: prod-arm
properties:
  Allocation:
    Max: 5
    Min: 0
  Flavor:
    Plugin: combo
    Properties:
    - Plugin: vanilla
      Properties:
        Tags:
          infrakit.part-of: prod
    - Plugin: swarm/worker
      Properties:
        BootService:
          Architecture: arm64
          AuthorizedKeys:
          - ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIAEBAQEBAQEBAQEBAQEBAQEBAQEBAQEBAQEBAQEBAQEB
  Healing:
    AbsentFor: "30s"
    Replace: true
    Start: true
  Instance:
    Plugin: hetzner
    Properties:
      firewalls:
      - "@depend('prod/firewall/ID')@"
      image: "4"
      location: nbg1
      networks:
      - "@depend('prod/network/ID')@"
      require_private_address: true
      server_type: cax11
      ssh_keys:
      - "@depend('prod/root-key/Properties/name')@"
  Updating:
    HealthyDeadline: "15m"
---
kind: autoscaler
metadata:
  name: prod-arm
properties:
  Groups:
  - prod-arm
  Max: 5
  Min: 0
  Workloads: true
---
kind: group
metadata:
  name: prod-general
properties:
  Allocation:
    Size: 2
  Flavor:
    Plugin: combo
    Properties:
    - Plugin: vanilla
      Properties:
        Tags:
          infrakit.part-of: prod
    - Plugin: swarm/worker
      Properties:
        BootService:
          Architecture: amd64
          AuthorizedKeys:
          - ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIAEBAQEBAQEBAQEBAQEBAQEBAQEBAQEBAQEBAQEBAQEB
  Healing:
    AbsentFor: "30s"
    Replace: true
    Start: true
  Instance:
    Plugin: hetzner
    Properties:
      firewalls:
      - "@depend('prod/firewall/ID')@"
      image: "3"
      location: nbg1
      networks:
      - "@depend('prod/network/ID')@"
      require_private_address: true
      server_type: cx23
      ssh_keys:
      - "@depend('prod/root-key/Properties/name')@"
  Updating:
    HealthyDeadline: "15m"

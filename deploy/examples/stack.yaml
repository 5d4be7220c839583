# A network, a group in it, and a load balancer in front. All are simulated: try it with `infrakit dev stack.yaml`.
kind: resource
metadata: {name: base}
properties:
  net:
    plugin: simulator/net
    properties: {cidr: 10.0.0.0/24}
---
kind: group
metadata: {name: shop}
properties:
  Allocation: {Size: 3}
  Instance:
    Plugin: simulator/compute
    Properties: {image: v1, network: "@depend('base/net/ID')@"}
  Flavor: {Plugin: vanilla}
---
kind: ingress
metadata: {name: shop}
options: {DrainTimeout: 1s}
properties:
  - L4Plugin: simulator/lb1
    Routes:
      - {LoadBalancerPort: 80, LoadBalancerProtocol: http, Port: 8080, Protocol: http}
    Backends: {Groups: [group/shop]}

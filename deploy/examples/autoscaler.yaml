# An autoscaler with a fallback group. The simulator has room for two spot instances, so the others are created on demand.
#   infrakit dev deploy/examples/autoscaler.yaml
#   infrakit why autoscaler/workers
kind: group
metadata: {name: spot}
properties:
  Allocation: {Min: 0, Max: 10}
  Instance: {Plugin: simulator/compute, Properties: {simulator_cap: 2}}
  Flavor: {Plugin: vanilla}
---
kind: group
metadata: {name: on-demand}
properties:
  Allocation: {Min: 0, Max: 10}
  Instance: {Plugin: simulator/compute}
  Flavor: {Plugin: vanilla}
---
kind: autoscaler
metadata: {name: workers}
properties:
  Groups: [spot, on-demand]
  Min: 3
  Max: 10
  Schedules:
    - {Start: "0 8 * * MON-FRI", End: "0 18 * * *", Min: 6}

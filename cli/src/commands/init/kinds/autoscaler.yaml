properties:
  # In the group's Allocation, replace Size with Min and Max. Otherwise each apply resets the size.
  Groups: ["NAME"]
  Min: 3
  Max: 6
  # Keep the signals that you need. The signal that asks for the most members wins.
  Schedules:
    - {Start: "0 8 * * MON-FRI", End: "0 18 * * *", TimeZone: UTC, Min: 4}
  # Workloads: true # grow when Kubernetes pods or Swarm tasks do not fit
  # Prometheus:
  #   - {URL: "http://prometheus:9090", Query: "sum(queue_length)", TargetPerMember: 100}

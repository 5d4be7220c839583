  # Each member joins a Swarm as a worker, and is drained before it is destroyed. The boot script installs Docker if it is missing.
  Flavor:
    Plugin: swarm/worker
    Properties:
      # Replace this with the address of a Swarm manager. The plugin must run on a Swarm manager too.
      SwarmJoinIP: 192.0.2.10

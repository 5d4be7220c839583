  # Each member joins a Swarm as a worker, and is drained before it is destroyed. Its image must have Docker.
  Flavor:
    Plugin: swarm/worker
    Properties:
      # Replace this with the address of a Swarm manager. The plugin must run on a Swarm manager too.
      SwarmJoinIP: 192.0.2.10

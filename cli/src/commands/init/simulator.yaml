  # Members are only simulated. Change any property to watch a rollout.
  Instance:
    Plugin: simulator/compute
    Properties:
      image: IMAGE
      simulator_delay: 500ms # how long it takes to create a member

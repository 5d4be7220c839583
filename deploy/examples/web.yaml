# Five interchangeable members, created by the simulator plugin.
kind: group
metadata:
  name: web
properties:
  Allocation:
    Size: 5
  Instance:
    Plugin: simulator/compute
    Properties:
      image: v1
  Flavor:
    Plugin: vanilla
    Properties:
      Init:
        - echo hello

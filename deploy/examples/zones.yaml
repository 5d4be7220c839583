# Six members, spread evenly over three zones. Requires the selector plugin and one instance plugin per zone.
kind: group
metadata:
  name: zones
properties:
  Allocation:
    Size: 6
  Instance:
    Plugin: selector/spread
    Properties:
      zone-a/compute:
        image: v1
        rack: 7
      default:
        image: v1
  Flavor:
    Plugin: vanilla
    Properties:
      Init:
        - echo hello

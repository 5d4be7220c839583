properties:
  # Each key names one resource. Change Plugin to a real type, such as aws/ec2-vpc, and Properties to match.
  net:
    Plugin: simulator/net
    Properties: {cidr: 10.0.0.0/16}
  subnet:
    Plugin: simulator/net
    Properties:
      cidr: 10.0.1.0/24
      # Because of this reference, net is created first. In a group, write "@depend('NAME/net/ID')@".
      network: "@depend('net/ID')@"

properties:
  # Each member of this group gets one entry, such as an NFS permission.
  List: group/NAME
  Instance:
    # Change Plugin to the instance plugin that creates the entries, and Properties to match.
    Plugin: simulator/net
    Properties: {host: "{{ .ID }}"} # the member's instance ID

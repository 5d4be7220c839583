# A pool keeps numbered instances running. For boot scripts and health checks, use a group.
properties:
  Count: 3
  # Change Plugin to your instance plugin, and Properties to match.
  Plugin: simulator/compute
  Properties: {image: v1}
  Tags: {index: "{{ .Ordinal }}"} # each instance's number

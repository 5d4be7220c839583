  # Packet (Equinix Metal) has closed. This needs another service with its API, METAL_AUTH_TOKEN and METAL_PROJECT_ID.
  Instance:
    Plugin: packet
    Properties:
      operating_system: IMAGE
      plan: c3.small.x86
      metro: fr

  Flavor:
    Plugin: vanilla
    Properties:
      # A member is ready when this URL answers. {IP} is the member's address.
      Health:
        HTTP: "http://{IP}:80/"
        Grace: 10s # failures in this time after the start are ignored

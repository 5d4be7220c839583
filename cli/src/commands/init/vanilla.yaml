  Flavor:
    Plugin: vanilla
    Properties:
      # The boot script, which runs once in each new member.
      Init:
        - echo hello
      # Without a health check, a member is healthy whenever it runs.
      # Health:
      #   TCP: "{IP}:22"
      #   Grace: 2m

  # Each member is a Compute Engine instance. The plugin uses Application Default Credentials, such as gcloud's login.
  Instance:
    Plugin: google
    Properties:
      MachineType: e2-small # from `gcloud compute machine-types list`
      Disks:
        - Boot: true
          Image: IMAGE
      # Spot: true

# Three containers with fixed logical IDs. A rollout replaces them one at a time, and continues when the new
# container has been healthy for five seconds. Requires the docker plugin and an image that listens on port 8080.
kind: group
metadata:
  name: database
properties:
  Allocation:
    LogicalIDs: [db-1, db-2, db-3]
  Instance:
    Plugin: docker
    Properties:
      Config:
        Image: infrakit-test:busybox
        Cmd: [/bin/httpd, -f, -p, "8080", -h, /bin]
        # httpd runs as PID 1 and ignores SIGTERM.
        StopSignal: SIGKILL
  Flavor:
    Plugin: vanilla
    Properties:
      Tags:
        tier: database
      Health:
        TCP: "{IP}:8080"
        Grace: 10s
  Updating:
    Duration: 5s

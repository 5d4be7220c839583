# Example manager configuration. Use it with `infrakit manager start --config FILE`.
#
# Each option has the same name as its flag in `infrakit manager start --help`. Flags and environment variables
# override this file. Commented-out options show the default or an example value.

# The name of this manager, unique in the cluster. Required, here or as --name.
name: m1

# Directory for the Raft log, the state and their encryption key. Only the manager's user can read it.
data-dir: /var/lib/infrakit

# The address to listen on, and the address that other managers and clients use to reach this manager.
listen: 0.0.0.0:7701
advertise: m1.example:7701

# Set `bootstrap` on the first manager and `join` on the others. Both are ignored once the data directory belongs to a
# cluster. With `bootstrap`, `adopt` names a lost cluster whose instances to take over, or is `none` to ignore them.
# bootstrap: true
# adopt: none
# join: [m1.example:7701, m2.example:7701]

# The join token from `infrakit token create --role manager`, either in a file or inline.
# token-file: /etc/infrakit/token
# token: IKTKN-1-...

# File with the unlock key, if you locked the data directory with `infrakit manager lock`. With systemd, add
# LoadCredential=unlock:FILE to the unit and use this path.
# unlock-key-file: /run/credentials/infrakit.service/unlock

# Addresses of all managers. Use the same list on each. A manager with an empty data directory checks them so that it
# does not bootstrap a second cluster. They are also used to find managers whose address has changed.
# peers: [10.0.0.1:7701, 10.0.0.2:7701, 10.0.0.3:7701]

# The ID of the instance that this manager runs on, if the cluster manages that instance. The instance is not destroyed
# while this manager belongs to the cluster.
# instance: i-0123456789
# The plugin of that instance. Needed only if several plugins could use the same ID.
# instance-plugin: docker

# Election timeout: default (0.6 to 1.6 s), fast (0.2 to 0.5 s) or wan (5 to 13 s).
# profile: default

# Do not restart the stopped machines of other managers while the cluster has no leader.
# no-restart-managers: true

# For repairs: reconcile nothing while this manager is the leader.
# pause-controllers: true

# The directory that contains the plugin sockets, and the timeout for each plugin call.
plugins-dir: /run/infrakit/plugins
# plugin-timeout: 15s

# Built-in plugins to run in the manager's process, and their options. KEY=VALUE applies to every plugin that supports
# the key, and NAME.KEY=VALUE to one plugin. With systemd, mask infrakit-plugins.service or make it run other plugins.
# plugin: [docker, swarm, vanilla, combo]
# set: [docker.host=unix:///var/run/docker.sock]

# Do not create the socket `group` in the plugin directory. The tools of Docker's InfraKit connect to that socket.
# no-tools-socket: true

# An HTTP proxy to all plugins, for the tools of Docker's InfraKit. On a loopback address, every local user has full
# access. On any other address, clients need an admin certificate.
# mux: 127.0.0.1:24864

# Further names for this manager's certificate, such as a load balancer's.
# tls-name: [infrakit.example.com]

# Your own certificate for browsers and other HTTP clients. The files are read again when they change.
# tls-cert: /etc/infrakit/tls/chain.pem
# tls-key: /etc/infrakit/tls/key.pem

# Address for metrics and health endpoints (plain HTTP): /metrics, /healthz and /readyz.
monitor: 127.0.0.1:7711

# Periodic backups, taken if something has changed: directory, interval, and number of backups to keep. They are
# encrypted with the cluster's backup key. Save a copy of it with `infrakit backup --export-key FILE`.
# backup-dir: /var/backups/infrakit
# backup-every: 1h
# backup-keep: 24

# Log level (error, warn, info, debug or trace) and format (text or json).
# log-level: info
# log-format: text

# Configuration of a manager, for `infrakit manager start --config FILE`.
#
# Options have the names of their flags, which `infrakit manager start --help` describes. The command line and the
# environment (INFRAKIT_PLUGINS_DIR and others) take precedence over this file. Lines that are commented out show the
# default, or an example.

# The name of this manager, unique in the cluster. Required, here or as --name.
name: m1

# Directory of its log and state and of their encryption key, readable by this user only.
data-dir: /var/lib/infrakit

# Address to listen on, for peers and clients, and address at which others reach it.
listen: 0.0.0.0:7701
advertise: m1.example:7701

# The first manager bootstraps the cluster, the others join it. Both options are ignored once the data directory
# belongs to a cluster.
# bootstrap: true
# adopt: none
# join: [m1.example:7701, m2.example:7701]

# The join token, from `infrakit token create --role manager`: in a file, or here.
# token-file: /etc/infrakit/token
# token: IKTKN-1-...

# The unlock key, if `infrakit manager lock` has locked its data directory. With systemd: LoadCredential=unlock:FILE in
# the unit, and here
# unlock-key-file: /run/credentials/infrakit.service/unlock

# Addresses of the other managers, the same list on each: whoever has lost its disk asks there before it bootstraps a
# second cluster, and members that have moved are looked for there.
# peers: [10.0.0.1:7701, 10.0.0.2:7701, 10.0.0.3:7701]
# The id of the instance it runs on, if the cluster itself manages that instance: it is then never destroyed.
# instance: i-0123456789
# The plugin of that instance, where several plugins may have one with this id.
# instance-plugin: docker

# Election timing: default (0.6 to 1.6 s), fast (0.2 to 0.5 s) or wan (5 to 13 s).
# profile: default

# Do not restart the machines of other managers while there is no leader.
# no-restart-managers: true

# Directory of the plugin sockets, and timeout of a plugin call.
plugins-dir: /run/infrakit/plugins
# plugin-timeout: 15s
# Built-in plugins to serve in the process of the manager, and their options: KEY=VALUE for all that take it, or NAME.KEY=VALUE.
# With systemd, mask infrakit-plugins.service then, or let it serve others.
# plugin: [docker, swarm, vanilla, combo]
# set: [docker.host=unix:///var/run/docker.sock]
# Do not serve the socket `group` there, by which the tools of Docker's InfraKit find a manager.
# no-tools-socket: true

# One HTTP port in front of all plugins, for the tools of Docker's InfraKit. At an address of this machine alone, all its
# users may do everything there; any other address takes the certificates of admins only.
# mux: 127.0.0.1:24864

# Address for metrics and health endpoints (plain HTTP): /metrics, /healthz and /readyz.
monitor: 127.0.0.1:7711

# Periodic backups, taken if something has changed: directory, interval, and number of backups to keep. They are
# encrypted with backup.key in the same directory: keep a copy of the key elsewhere.
# backup-dir: /var/backups/infrakit
# backup-every: 1h
# backup-keep: 24

# Log level (error, warn, info, debug or trace) and format (text or json).
# log-level: info
# log-format: text

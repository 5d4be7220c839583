# Makes this machine a member of a ZooKeeper ensemble. It may run again, as after a reboot: what is done stays as it is.
infrakit_zookeeper() (
set -eu
@VALUES@
PATH=$PATH:/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin
data=/var/lib/zookeeper
defaults=/etc/default/zookeeper
say() { echo "infrakit: $*" >&2; }
fail() { say "$*"; exit 1; }
has() { command -v "$1" >/dev/null 2>&1; }
listens() { cat /proc/net/tcp /proc/net/tcp6 2>/dev/null | grep -qi ':0885 [0-9A-F]*:0000 0A'; } # port 2181
service_do() {
  if [ -d /run/systemd/system ]; then systemctl "$1" zookeeper
  else /etc/init.d/zookeeper "$1"; fi >/dev/null 2>&1
}
[ "$(id -u)" = 0 ] || fail "the ZooKeeper boot script must run as root"
@APT@

# While other commands follow, the server reaches its data by a path that tells the flavor so. It restarts after them.
boot=/var/lib/infrakit-boot path=$data
if [ ! -e $boot/finished ] && ! cat $boot/step-* | grep . | tail -n 1 | grep -q '# end of zookeeper$'; then
  path=$data/booting/..
  cat >$boot/report-zookeeper <<END
PATH='$PATH'
[ \$1 = finished ] && [ -e $data/booting/now ] || exit 0
server() {
  if [ "$IN_DOCKER" ]; then docker \$1 zk
  elif [ -d /run/systemd/system ]; then systemctl \$1 zookeeper
  else /etc/init.d/zookeeper \$1; fi >/dev/null 2>&1
}
server stop || :
# In a container without CAP_SYS_PTRACE, Debian's init script does not recognize its own server.
start-stop-daemon --stop --retry TERM/30/KILL/5 --user zookeeper --name java >/dev/null 2>&1 || :
# A server without a vote has stored a list of members that lacks itself, and would not start with it.
rm -f $data/zoo.cfg.dynamic*
echo '$SERVERS' >$data/zoo.cfg.dynamic
sed -i 's|/booting/\.\.||; s|zoo\.cfg\.dynamic.*|zoo.cfg.dynamic|' $data/zoo.cfg
server start
rm $data/booting/now
END
fi

# A disk that was another machine's keeps its data. Who belongs to the ensemble may have changed since.
configure() (
  umask 027
  mkdir -p "$path"
  [ "$path" = "$data" ] || : >$data/booting/now
  rm -f "$data"/zoo.cfg* "$data/myid"
  echo "$ID" >"$data/myid"
  echo "$SERVERS" >"$data/zoo.cfg.dynamic"
  cat >"$data/zoo.cfg" <<END
dataDir=$path
dynamicConfigFile=$data/zoo.cfg.dynamic
clientPort=2181
tickTime=2000
initLimit=5
syncLimit=2
standaloneEnabled=false
reconfigEnabled=true
admin.enableServer=false
autopurge.purgeInterval=24
4lw.commands.whitelist=srvr,ruok,mntr,conf
${SUPERUSER:+DigestAuthenticationProvider.superDigest=$SUPERUSER}
END
)

if [ "$IN_DOCKER" ]; then
  has docker || fail "UseDocker: Docker Engine is not installed: include it in the machine image, or remove UseDocker"
  [ ! -e $data/booting/now ] || docker rm --force zk >/dev/null 2>&1 || true
  if ! docker container inspect zk >/dev/null 2>&1; then
    configure
    docker run --detach --name zk --restart always --network host --volume "$data:$data" --env "ZOO_DATA_DIR=$data" \
      zookeeper:3.8 zkServer.sh start-foreground "$data/zoo.cfg" >/dev/null
  fi
else
  if [ -e $data/booting/now ] || ! grep -qs "^ZOOCFG=$data/" "$defaults"; then
    if [ ! -x /etc/init.d/zookeeper ] || grep -qs infrakit /usr/sbin/policy-rc.d; then
      has apt-get || fail "ZooKeeper is not installed: include it in the machine image, with /etc/init.d/zookeeper, or set UseDocker"
      say "ZooKeeper is not installed; installing the Debian package"
      # It would start by itself, and serve clients alone.
      policy=/usr/sbin/policy-rc.d
      if [ -e "$policy" ] && ! grep -q infrakit "$policy"; then policy=; else printf '#!/bin/sh\nexit 101 # infrakit\n' >"$policy"; chmod 755 "$policy"; fi
      installed=
      apt_install zookeeperd >&2 && installed=1
      [ -z "$policy" ] || rm -f "$policy"
      [ "$installed" ] || fail "the package zookeeperd cannot be installed"
    fi
    service_do stop || true
    configure
    chown -R zookeeper: "$data"
    cat >>"$defaults" <<END
ZOOCFG=$data/zoo.cfg
# Without these, Debian's ZooKeeper 3.8 has no log.
CLASSPATH=\$CLASSPATH:/usr/share/java/slf4j-log4j12.jar:/usr/share/java/log4j-1.2.jar
END
  fi
  service_do start || fail "ZooKeeper did not start; its log is in /var/log/zookeeper"
fi
left=180
until listens; do
  [ "$left" -gt 0 ] || fail "ZooKeeper is not listening on port 2181; see /var/log/zookeeper, or docker logs zk"
  left=$((left - 1)); sleep 1
done
say "this machine runs member $ID of the ensemble"
)
infrakit_zookeeper
[ $? = 0 ] || exit 1 # end of zookeeper

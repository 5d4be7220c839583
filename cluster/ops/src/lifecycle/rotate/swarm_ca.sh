# shellcheck shell=sh
# Starts a rotation of the Swarm's CA. Without a CA of ours, Docker would count the rotation in the Swarm's spec. A restore or a recovery
# resets that count, which would start another rotation, and invalidate the join tokens of the machines that are booting then.
set -eu
umask 077
work=$(mktemp -d /run/infrakit-keys-XXXXXX)
trap 'rm -rf "$work"' EXIT
cd "$work"
printf '[req]\ndistinguished_name=name\n[name]\n[ca]\nbasicConstraints=critical,CA:true\nkeyUsage=critical,keyCertSign,cRLSign\nsubjectKeyIdentifier=hash\n' >config
openssl ecparam -name prime256v1 -genkey -noout -out key
openssl req -x509 -new -key key -subj /CN=swarm-ca -days 7300 -config config -extensions ca -out certificate
docker swarm ca --rotate --detach --ca-cert certificate --ca-key key

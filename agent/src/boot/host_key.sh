# shellcheck shell=sh disable=SC2154 # steps.rs sets key.
# As with the admin user, a failure here does not stop the boot. A restart of sshd keeps its open sessions.
umask 077
file=/etc/ssh/ssh_host_ed25519_key
printf %s "$key" >$file.new && ssh-keygen -yf $file.new >$file.pub && chmod 644 $file.pub && sync $file.new &&
    mv $file.new $file && systemctl try-restart ssh || echo "cannot install the SSH host key"

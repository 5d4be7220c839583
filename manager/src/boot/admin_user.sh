# shellcheck shell=sh disable=SC2154 # stub.rs sets token, user and keys.
# A failure here does not stop the boot. Docker's package uses the group if it exists. sshd refuses a user with a locked password.
groupadd -rf docker
id "$user" >/dev/null 2>&1 || useradd -md "/home/$user" -s /bin/bash -G docker -p '*' "$user"
mkdir -p /etc/sudoers.d /etc/ssh/sshd_config.d
(umask 337; echo "$user ALL=(ALL) NOPASSWD:ALL" >"/etc/sudoers.d/$user")
install -do "$user" -m 700 "/home/$user/.ssh"
# Google runs user data at every boot, and the agent may have changed the keys since the first.
d=/var/lib/infrakit-boot
{ [ -e $d/step-agent-credential ] && [ "$(cat $d/token)" = "$token" ]; } ||
(umask 077; cd "/home/$user/.ssh" && rm -f authorized_keys && printf '%s\n' "$keys" >authorized_keys && chown "$user" authorized_keys)
echo PasswordAuthentication no >/etc/ssh/sshd_config.d/00-infrakit.conf
systemctl --no-block try-reload-or-restart ssh

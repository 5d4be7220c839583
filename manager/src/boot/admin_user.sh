# shellcheck shell=sh disable=SC2154 # stub.rs sets user and keys.
# A failure here does not stop the boot. Docker's package uses the group if it exists. sshd refuses a user with a locked password.
groupadd -rf docker
id "$user" >/dev/null 2>&1 || useradd -md "/home/$user" -s /bin/bash -G docker -p '*' "$user"
echo "$user ALL=(ALL) NOPASSWD:ALL" | install -Dm 440 /dev/stdin "/etc/sudoers.d/$user"
install -do "$user" -m 700 "/home/$user/.ssh"
echo "$keys" | install -o "$user" -m 600 /dev/stdin "/home/$user/.ssh/authorized_keys"
echo PasswordAuthentication no | install -Dm 644 /dev/stdin /etc/ssh/sshd_config.d/00-infrakit.conf
systemctl --no-block try-reload-or-restart ssh

            # Installs `infrakit`. The checksum is that of the program that wrote this file, so upload that program to
            # the URL. To upgrade the managers, change both lines and apply this file.
            - |
              url='https://REPLACE.example/infrakit'
              sha256=SHA256
              program=/usr/local/bin/infrakit
              is_genuine() { echo "$sha256  $1" | sha256sum --check --status 2>/dev/null; }
              if ! is_genuine "$program"; then
                curl --fail --silent --show-error --location --retry 10 --retry-all-errors --output "$program.new" "$url" || exit 1
                is_genuine "$program.new" || { echo "the program at $url does not have the checksum $sha256" >&2; exit 1; }
                chmod 755 "$program.new" && mv "$program.new" "$program" || exit 1
              fi
            # Starts a manager. InfraKit fills in the managers' addresses and a single-use join token for this machine.
            - |
              instance=$(cat /var/lib/cloud/data/instance-id) || exit 1
              address=$(ip -4 route get 10.0.1.11 | sed -n 's/.* src \([0-9.]*\).*/\1/p')
              mkdir -p /etc/infrakit
              (umask 077; echo infrakit://join-token >/etc/infrakit/token)
              cat >/etc/infrakit/infrakit.yaml <<CONFIG
              name: $instance
              instance: $instance
              instance-plugin: aws/ec2-instance
              data-dir: /var/lib/infrakit
              listen: 0.0.0.0:7701
              advertise: $address:7701
              join: [infrakit://managers]
              token-file: /etc/infrakit/token
              plugin: [aws, FLAVOR, vanilla, combo]
              set: [aws.types=ec2-instance, aws.namespace=infrakit.cluster=NAME]
              CONFIG
              start="$program manager start --config /etc/infrakit/infrakit.yaml"
              if [ -d /run/systemd/system ]; then
                cat >/etc/systemd/system/infrakit.service <<UNIT
              [Unit]
              Wants=network-online.target
              After=network-online.target docker.service
              [Service]
              User=root
              Type=notify
              WatchdogSec=30s
              OOMScoreAdjust=-500
              ExecStart=$start
              Restart=always
              RestartSec=2s
              [Install]
              WantedBy=multi-user.target
              UNIT
                systemctl enable --now --no-block infrakit.service
              else
                (while :; do $start; sleep 2; done) >>/var/log/infrakit.log 2>&1 </dev/null &
              fi

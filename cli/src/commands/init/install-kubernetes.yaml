            # Installs containerd, HAProxy and Kubernetes on Ubuntu or Debian. Remove these commands if your image has them.
            - |
              version=1.34.3
              repository=https://pkgs.k8s.io/core:/stable:/v${version%.*}/deb/
              curl -fsSL --retry 10 --retry-all-errors --output /etc/apt/keyrings/kubernetes.asc "${repository}Release.key" || exit 1
              echo "deb [signed-by=/etc/apt/keyrings/kubernetes.asc] $repository /" >/etc/apt/sources.list.d/kubernetes.list
              export DEBIAN_FRONTEND=noninteractive
              end=$(($(date +%s) + 600))
              until
                dpkg --configure -a; apt-get -qq update; apt-get -qq install -yf
                apt-get -qq install -y containerd haproxy "kubeadm=$version-*" "kubelet=$version-*" "kubectl=$version-*" &&
                  apt-mark hold kubeadm kubelet kubectl
              do [ "$(date +%s)" -lt $end ] || exit 1; sleep 5; done
              mkdir -p /etc/containerd
              containerd config default | sed 's/SystemdCgroup = false/SystemdCgroup = true/; s|/usr/lib/cni|/opt/cni/bin|' >/etc/containerd/config.toml
              echo br_netfilter >/etc/modules-load.d/kubernetes.conf
              echo net.ipv4.ip_forward=1 >/etc/sysctl.d/90-kubernetes.conf
              systemctl restart containerd systemd-modules-load systemd-sysctl || exit 1

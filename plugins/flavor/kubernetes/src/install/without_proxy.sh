# shellcheck shell=sh disable=SC2154 # install.rs sets the variable.
# kubeadm downloads nothing itself. It would print a proxy's password, and copy it into the system pods.
kubeadm() { env -u http_proxy -u https_proxy -u all_proxy -u no_proxy -u HTTP_PROXY -u HTTPS_PROXY -u ALL_PROXY -u NO_PROXY kubeadm "$@"; }
# kubectl needs the proxy for the URLs of add-ons.
export NO_PROXY="$direct,${no_proxy:-${NO_PROXY:-}}"

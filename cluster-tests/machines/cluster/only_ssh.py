"""The trial of `cluster login` behind a firewall that InfraKit does not manage."""

from contextlib import contextmanager

from laptops import LAPTOP
from subject import CONTROL_PLANE, on
from support import check, until

NFT = "/usr/sbin/nft"
DROP_BOTH_APIS, REJECT_KUBERNETES = "tcp dport { 6443, 7701 } drop", "tcp dport 6443 reject with tcp reset"
MANIFEST, ASIDE = "/etc/kubernetes/manifests/kube-apiserver.yaml", "/etc/kubernetes/kube-apiserver.yaml"


@contextmanager
def firewall(rule):
    LAPTOP.run(NFT, f"table ip office {{ chain outbound {{ type filter hook output priority 0; {rule}; }}; }}")
    try:
        yield
    finally:
        LAPTOP.run(NFT, "delete table ip office")


@contextmanager
def stopped_api_server(server):
    on(server, f"mv {MANIFEST} {ASIDE}")
    try:
        until("the API server has stopped", lambda: not on(server, "ss -Hltn sport = :6443"), 180)
        yield
    finally:
        on(server, f"mv {ASIDE} {MANIFEST}")


def only_ssh(cluster):
    check(cluster.is_kubernetes and not cluster.creates_network, "this trial needs Kubernetes on ssh or digitalocean")
    check(cluster.managers == 1, "this trial needs a control plane of 1")
    cluster.ensure()
    [server] = cluster.servers(CONTROL_PLANE)

    def chooses_tunnel():
        return "cluster tunnel" in LAPTOP.show("infrakit", "cluster", "login", cluster.file)

    for rule in (DROP_BOTH_APIS, REJECT_KUBERNETES):
        check(not chooses_tunnel(), "a tunnel was chosen without a firewall")
        with firewall(rule):
            check(chooses_tunnel(), f"no tunnel was chosen behind `{rule}`")
            with LAPTOP.running("infrakit", "cluster", "tunnel", cluster.file):
                until("both contexts work through the tunnel", cluster.check_whole, 120, 3)
    with firewall(REJECT_KUBERNETES), stopped_api_server(server):
        check(chooses_tunnel(), "the tunnel was given up while the API server was stopped")
    until("the API server listens", lambda: on(server, "ss -Hltn sport = :6443"), 180)
    check(not chooses_tunnel(), "the tunnel was kept without a firewall")
    with stopped_api_server(server):
        check(not chooses_tunnel(), "a stopped API server was taken for a firewall")
    until("the cluster is whole", cluster.check_whole, 300, 3)
    return "a tunnel is chosen behind a dropping or rejecting firewall; a stopped API server does not change the choice"

"""The trial that hardens Kubernetes in a running cluster."""

import base64

from running import CONTROL_PLANE, POOL, etcd, on
from support import check, repeating, until

ENCRYPTED = b"k8s:enc:secretbox:v1:infrakit:"


def stored_secrets(server):
    """The values in etcd, as a backup would have them."""
    start, end = (base64.b64encode(it).decode() for it in (b"/registry/secrets/", b"/registry/secrets0"))
    return [base64.b64decode(it["value"]) for it in etcd(server, "kv/range", {"key": start, "range_end": end})["kvs"]]


def check_logs(cluster):
    """The API server reaches every kubelet."""
    # The pods of a deleted Node stay for a minute.
    for node in cluster.client("get", "nodes", "-o", "jsonpath={.items[*].metadata.name}").split():
        selectors = ("-l", "k8s-app=kube-proxy", f"--field-selector=spec.nodeName={node}")
        [pod] = cluster.client("get", "pods", "-n", "kube-system", *selectors, "-o", "name").split()
        cluster.client("logs", "-n", "kube-system", pod, "--tail=1")


def harden(cluster):
    """The control plane comes first, so that its API servers meet old kubelets."""
    cluster.delete()
    cluster.init()
    hardened, old = cluster.read(), cluster.read()
    old["Kubernetes"]["Properties"]["Hardened"] = False
    cluster.write(old)
    cluster.create()
    cluster.client("create", "secret", "generic", "before", "--from-literal=password=swordfish")
    check(any(b"swordfish" in it for it in stored_secrets(cluster.servers(CONTROL_PLANE)[0])), "the cluster was hardened too early")
    written, errors = [], []

    def use_secrets():
        """Every API server has to read what any other has written."""
        for server in cluster.servers(CONTROL_PLANE):
            kubectl = f"kubectl --server https://{server['private']}:6443 --request-timeout 5s"
            name = f"during-{len(written)}"
            output = on(server, f"{{ {kubectl} create secret generic {name}; {kubectl} get secrets; }} 2>&1", codes=range(256))
            written.extend([name] * (f"{name} " in output))
            errors.extend(it for it in output.splitlines() if "transform" in it or "decode" in it or "InternalError" in it)

    def lacks(text):
        return text in cluster.doctor()

    with repeating(use_secrets, 3):
        cluster.apply(hardened | {"Workers": {POOL: hardened["Workers"][POOL] | {"Flavor": {"Hardened": False}}}})
        until("the Secrets are encrypted", lambda: lacks("do not verify the kubelets") and not lacks("Secrets"), 600, 5)
    check(written and not errors, f"{len(written)} Secrets were written, with these errors: {errors}")
    values = stored_secrets(cluster.servers(CONTROL_PLANE)[0])
    check(len(values) > len(written) and all(it.startswith(ENCRYPTED) for it in values), "etcd has a Secret in plain text")
    check_logs(cluster)

    cluster.apply(hardened)
    flags = ("get", "pods", "-n", "kube-system", "-l", "component=kube-apiserver", "-o", "jsonpath={..command}")
    until("the kubelets are verified", lambda: cluster.client(*flags).count("kubelet-certificate-authority=/") == cluster.managers, 600, 5)
    until("the doctor is content", lambda: cluster.check_whole() and not lacks("kubelets"), 300, 5)
    check_logs(cluster)
    password = cluster.client("get", "secret", "before", "-o", "jsonpath={.data.password}")
    check(base64.b64decode(password) == b"swordfish", "the Secret has changed")
    return f"{len(values)} Secrets are encrypted, of which {len(written)} were written during the rollout; the kubelets are verified"

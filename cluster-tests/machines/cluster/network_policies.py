"""Acts for the container of kube-network-policies, with its service account.

It enforces only a policy that selects pods by `matchLabels` and admits nothing. The real controller has not run.
"""

import os

from support import run

# The addresses that each machine's table has.
ISOLATED: dict[str, set[str]] = {}


def isolated_addresses(kube):
    for policy in kube("/apis/networking.k8s.io/v1/networkpolicies")["items"]:
        spec = policy["spec"]
        if "Ingress" in spec["policyTypes"] and not spec.get("ingress"):
            labels = ",".join(f"{key}={value}" for key, value in spec["podSelector"].get("matchLabels", {}).items())
            pods = kube(f"namespaces/{policy['metadata']['namespace']}/pods?labelSelector={labels}")["items"]
            yield from (it["status"]["podIP"] for it in pods if "podIP" in it["status"] and not it["spec"].get("hostNetwork"))


def enforce_policies(kube, server):
    addresses = set(isolated_addresses(kube))
    if addresses != ISOLATED.get(server.id, set()):
        rules = "".join(f"ip daddr {it} ct state new drop; " for it in addresses)
        table = f"table ip policies {{ chain forward {{ type filter hook forward priority 0; {rules}}}; }}"
        text = f"add table ip policies\ndelete table ip policies\n{table}\n"
        run("ip", "netns", "exec", f"{os.environ['CLOUD']}-{server.id}", "nft", "-f", "-", text=text)
        ISOLATED[server.id] = addresses

"""A user's first cluster, against Hetzner's stock and refusals, and against Kubernetes' download site."""

import ssl
import threading
from contextlib import contextmanager
from functools import partial
from http.server import SimpleHTTPRequestHandler, ThreadingHTTPServer

import pytest
import yaml
from certificates import certificate
from cloud import Refusal
from test_hetzner_clusters import LoopbackProject, Operator


class LimitedProject(LoopbackProject):
    has_network_quota = True

    def admit(self, request):
        super().admit(request)
        if not self.has_network_quota and (request.method, request.path) == ("POST", "/v1/networks"):
            raise Refusal("quota", "network limit reached")


FRONT = LimitedProject


def init(operator, flavor="swarm"):
    operator.run("init", "--force", "--provider=hetzner", f"--flavor={flavor}", "--from=203.0.113.7", f"--ssh-key={operator.key}.pub")
    return yaml.safe_load((operator.home / "cluster.yaml").read_text())["properties"]


def ordered_types(front):
    return [it.json["server_type"] for it in front.changes() if it.path == "/v1/servers"]


@pytest.mark.parametrize("flavor", ["swarm", "kubernetes"])
def test_the_starter_shows_its_price_and_gets_a_server_without_an_edit(front, flavor):
    operator = Operator(front)
    token = operator.environment.pop("HCLOUD_TOKEN")
    init(operator, flavor)
    assert front.requests == []
    operator.environment["HCLOUD_TOKEN"] = token
    plan = operator.run("create", "--dry-run")
    assert all(it in plan for it in (flavor.title(), "cluster-control-plane 3", "cluster-general 2", "203.0.113.7", "97.50 EUR a month")), plan
    assert front.changes() == []
    operator.create()
    assert ordered_types(front) == ["cpx22"]


def test_init_writes_the_cheapest_types_in_stock(front):
    operator = Operator(front)
    front.sold_out = {"cx23", "cpx22"}
    assert init(operator)["ControlPlane"]["Type"] == ["cx33", "cpx32", "cpx22"]
    operator.environment["HCLOUD_TOKEN"] = "wrong"
    assert init(operator)["ControlPlane"]["Type"] == ["cpx22", "cpx32"]
    assert "cannot ask `hetzner`" in operator.output()


def test_a_type_that_is_only_listed_as_sold_out_is_still_ordered_first(front):
    operator = Operator(front)
    operator.write(ControlPlane={"Type": ["cx33", "cpx32"]})
    operator.create()
    assert ordered_types(front) == ["cx33", "cpx32"]


def test_a_lasting_shortage_ends_the_creation_with_the_field_and_the_stock(front):
    operator = Operator(front)
    operator.write(ControlPlane={"Type": ["cx33", "cx23"]})
    error = operator.run("create", "--yes", succeeds=False).partition("error: ")[2]
    assert all(it in error for it in ("error during placement", "ControlPlane.Type", "in stock: cpx22 (2 cores, 4 GB), cpx32")), error


def test_a_lasting_refusal_of_a_resource_ends_the_creation(front):
    front.has_network_quota = False
    assert "network limit reached" in Operator(front).run("create", "--yes", succeeds=False).partition("error: ")[2]


@contextmanager
def download_site(operator, files):
    """Returns its URL."""
    root = operator.home / "site"
    for path, text in files.items():
        (root / path).parent.mkdir(parents=True, exist_ok=True)
        (root / path).write_text(text)
    authority = certificate(operator.home / "authority")
    own = certificate(operator.home / "server", authority, "127.0.0.1")
    operator.environment["SSL_CERT_FILE"] = str(authority)
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain(own, f"{own}.key")
    with ThreadingHTTPServer(("127.0.0.1", 0), partial(SimpleHTTPRequestHandler, directory=root)) as server:
        server.socket = tls.wrap_socket(server.socket, server_side=True)
        threading.Thread(target=server.serve_forever, args=[0.05], daemon=True).start()
        yield f"https://127.0.0.1:{server.server_port}"
        server.shutdown()


def rendered_flavor(operator, version, **install):
    operator.write(Swarm=None, Kubernetes={"Version": version, "Properties": {"Install": install}})
    operator.run("render")
    text = operator.output()
    documents = list(yaml.safe_load_all(text[text.index("kind: cluster") :]))
    return next(it for it in documents if it["kind"] == "group")["properties"]["Flavor"]["Properties"][1]["Properties"]


def test_a_minor_version_gets_its_newest_release_with_checksums_that_infrakit_does_not_know(front):
    operator = Operator(front)
    names = [(architecture, program) for architecture in ("amd64", "arm64") for program in ("kubeadm", "kubelet", "kubectl")]
    sums = {it: f"{number:064x}" for number, it in enumerate(names)}
    files = {f"v1.36.77/bin/linux/{architecture}/{program}.sha256": it for (architecture, program), it in sums.items()}
    with download_site(operator, files | {"stable-1.36.txt": "v1.36.77\n", "stable-1.35.txt": "<html>"}) as url:
        for version in ("1.36", "1.36.77"):
            flavor = rendered_flavor(operator, version, Mirror=url)
            assert flavor["Version"] == "1.36.77"
            assert flavor["Install"]["Checksums"] == {f"1.36.77/{architecture}/{program}": it for (architecture, program), it in sums.items()}
            assert flavor["Install"]["Runtime"] == {"Containerd": "2.3.4", "Runc": "1.4.3"}
        assert rendered_flavor(operator, "1.35", Mirror=url)["Version"] == "1.35.8"
        assert "stable-1.35.txt names no release" in operator.output()
        assert "Runtime" not in rendered_flavor(operator, "1.35.8", ContainerdVersion="1.7")["Install"]
        for containerd, is_too_old in (("1.7", True), ("2", False), ("2.2.1", False)):
            rendered_flavor(operator, "1.37.3", ContainerdVersion=containerd)
            operator.run("create", "--dry-run")
            assert ("needs containerd 2.2" in operator.output()) == is_too_old
        refused = {"1.99": "cannot find the newest release of 1.99", "1.36.99": "has no release 1.36.99", "latest": "`latest` is not a version"}
        for version, message in refused.items():
            operator.write(Swarm=None, Kubernetes={"Version": version, "Properties": {"Install": {"Mirror": url}}})
            assert message in operator.run("render", succeeds=False)

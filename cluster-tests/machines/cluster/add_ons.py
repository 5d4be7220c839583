"""The trial of `Kubernetes.AddOns`."""

import hashlib
import json
import shutil
import time

import yaml
from laptops import LAPTOP
from subject import CONTROL_PLANE, on
from support import check, until
from topology import STATE

PASSWORD = "it's: \"odd\" #1"
SCHEMA = {"openAPIV3Schema": {"type": "object"}}


def document(version, kind, name, **fields):
    return {"apiVersion": version, "kind": kind, "metadata": {"name": name, "namespace": "shop"}, **fields}


def deployment(name, image="busybox:1.37"):
    container = {"name": "a", "image": image, "command": ["sleep", "9999"], "envFrom": [{"secretRef": {"name": "login"}}]}
    template = {"metadata": {"labels": {"app": name}}, "spec": {"containers": [container], "terminationGracePeriodSeconds": 0}}
    return document("apps/v1", "Deployment", name, spec={"replicas": 1, "selector": {"matchLabels": {"app": name}}, "template": template})


# Each object comes before the one that it needs.
WITH_DATA = [
    document("example.com/v1", "Database", "orders"),
    document("v1", "PersistentVolumeClaim", "disk", spec={"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1"}}}),
    document(
        "apiextensions.k8s.io/v1",
        "CustomResourceDefinition",
        "databases.example.com",
        spec={
            "group": "example.com",
            "scope": "Namespaced",
            "names": {"kind": "Database", "plural": "databases"},
            "versions": [{"name": "v1", "served": True, "storage": True, "schema": SCHEMA}],
        },
    ),
    document("v1", "Namespace", "shop"),
]
SECRET = document("v1", "Secret", "login", stringData={"PASSWORD": "secret://shop"})
MOVED = document("v1", "ConfigMap", "moved")
EXISTING = {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "coredns", "namespace": "kube-system"}, "data": {"own": "1"}}
DEAD_WEBHOOK = {
    "apiVersion": "admissionregistration.k8s.io/v1",
    "kind": "ValidatingWebhookConfiguration",
    "metadata": {"name": "dead"},
    "webhooks": [
        {
            "name": "dead.example.com",
            "admissionReviewVersions": ["v1"],
            "sideEffects": "None",
            "clientConfig": {"service": {"namespace": "default", "name": "absent"}},
            "rules": [{"apiGroups": [""], "apiVersions": ["*"], "operations": ["*"], "resources": ["configmaps"]}],
        }
    ],
}


def published(objects):
    text = yaml.safe_dump_all(objects)
    digest = hashlib.sha256(text.encode()).hexdigest()
    (STATE / "www").mkdir(exist_ok=True)
    (STATE / "www" / digest).write_text(text)
    # The lab's mirror answers for this name.
    return {"URL": f"https://dl.k8s.io/{digest}", "SHA256": digest}


def local(name, *files):
    """Writes a folder beside the cluster's file, with one manifest for each list of objects."""
    folder = LAPTOP.home / name
    shutil.rmtree(folder, ignore_errors=True)
    folder.mkdir()
    for at, objects in enumerate(files):
        (folder / f"{at}.yaml").write_text(yaml.safe_dump_all(objects, allow_unicode=True), encoding="utf-8")
    return {"Manifest": f"./{name}"}


def large_definition(name):
    """A CRD with more than 1 MB of YAML."""
    fields = {f"field{it}": {"type": "string", "description": f"The “value” number {it}. " * 10} for it in range(3000)}
    schema = {"openAPIV3Schema": {"type": "object", "properties": fields}}
    names = {"kind": name.title(), "plural": f"{name}s"}
    versions = [{"name": "v1", "served": True, "storage": True, "schema": schema}]
    spec = {"group": "example.com", "scope": "Namespaced", "names": names, "versions": versions}
    return document("apiextensions.k8s.io/v1", "CustomResourceDefinition", f"{name}s.example.com", spec=spec)


def with_add_ons(cluster, **add_ons):
    spec = cluster.read()
    spec["Kubernetes"]["AddOns"] = json.loads(json.dumps(add_ons))
    return spec


def condition(cluster, name):
    return " ".join(it["message"] for it in cluster.describe(CONTROL_PLANE)["conditions"] if it["type"] == name)


def change_add_ons(cluster):
    """Returns the seconds of the first installation."""

    def kube(*arguments):
        return cluster.client("--namespace=shop", *arguments)

    def has_password(value):
        return kube("exec", "deployment/web", "--", "sh", "-c", 'echo "$PASSWORD"') == value + "\n"

    cluster.infrakit("secret", "set", "shop", text=PASSWORD)
    data, began = published([*WITH_DATA, MOVED]), time.monotonic()
    cluster.apply(with_add_ons(cluster, app={"Manifest": [deployment("web"), SECRET, EXISTING]}, data=data))
    seconds, uid = time.monotonic() - began, kube("get", "configmap/moved", "-o=jsonpath={.metadata.uid}")
    check(has_password(PASSWORD), "`apply --wait` has ended before the pod had its secret")
    cluster.infrakit("secret", "set", "shop", text="another password")
    until("the pod has the new secret", lambda: has_password("another password"), 90)
    kube("delete", "deployment/web")
    until("the deleted workload is back", lambda: has_password("another password"), 50)

    for source, error in [(data | {"SHA256": "a" * 64}, data["SHA256"]), (data | {"URL": data["URL"] + "x"}, "404"), (published([]), "0 objects")]:
        cluster.write(with_add_ons(cluster, data=source))
        output = LAPTOP.show("infrakit", "apply", cluster.file, succeeds=False)
        check(error in output and f"{cluster.file}: AddOns.data" in output, f"the error lacks {error}, or the field")

    cluster.write(with_add_ons(cluster, app={"Manifest": [deployment("next", "busybox:missing"), SECRET, MOVED]}))
    cluster.infrakit("apply", cluster.file)
    until("the broken workload is reported", lambda: "shop/next has 0 of 1" in condition(cluster, "AddOnsReady"), 60)
    for it in cluster.servers(CONTROL_PLANE):
        on(it, "systemctl kill -s KILL infrakit infrakit-plugins")
    until("a new leader reports it", lambda: "shop/next has 0 of 1" in condition(cluster, "AddOnsReady"), 90)
    check(has_password("another password"), "the old workload went before its successor worked")

    cluster.apply(with_add_ons(cluster, app={"Manifest": [deployment("next"), SECRET, MOVED]}))
    check(kube("get", "deployments", "-o=name").split() == ["deployment.apps/next"], "the old workload was not pruned")
    check(kube("get", "configmap/moved", "-o=jsonpath={.metadata.uid}") == uid, "an object that changed its add-on was deleted")
    kept = ["database/orders", "pvc/disk", "crd/databases.example.com", "namespace/shop"]
    check(not kube("get", *kept, "-o=jsonpath={..deletionTimestamp}"), "data is being deleted")
    check("Corefile" in cluster.client("-nkube-system", "get", "configmap/coredns", "-o=yaml"), "an adopted object was damaged")
    check("PersistentVolumeClaim shop/disk" in cluster.infrakit("doctor", codes=range(256)), "doctor does not name what was kept")
    cluster.apply(with_add_ons(cluster))
    kube("label", "namespace/shop", "infrakit.io/add-on-")
    kube("delete", *kept[:-1])
    until("the condition ends", lambda: not condition(cluster, "AddOnsDegraded"), 60)
    kube("delete", "namespace/shop", "--wait=false")
    return seconds


def repair_add_ons(cluster):
    def declare(*objects, expected=None):
        spec = with_add_ons(cluster, app={"Manifest": [WITH_DATA[-1], SECRET, *objects]}, file=file)
        if not expected:
            return cluster.apply(spec)
        cluster.write(spec)
        cluster.infrakit("apply", cluster.file)
        return until(expected, lambda: expected in condition(cluster, "AddOnsReady"), 90)

    web, file = deployment("web"), published([MOVED])
    declare(web, DEAD_WEBHOOK)
    declare(web, DEAD_WEBHOOK, document("v1", "ConfigMap", "refused"), expected="failed calling webhook")
    web["spec"]["strategy"] = {"type": "Recreate"}
    declare(web)

    pod = {"restartPolicy": "Never", "containers": [{"name": "a", "image": "busybox:1.37", "command": ["false"]}]}
    job = document("batch/v1", "Job", "migrate", spec={"backoffLimit": 0, "template": {"spec": pod}})
    declare(job, expected="has failed")
    cluster.client("-nshop", "delete", "job/migrate")
    until("the failed Job runs again", lambda: cluster.client("-nshop", "get", "job/migrate", "deployment/web"), 60)

    (STATE / "www" / file["SHA256"]).unlink()
    for it in cluster.servers(CONTROL_PLANE):
        on(it, "systemctl restart infrakit-plugins")
    pod["containers"][0]["command"] = ["true"]
    until("the file is missed", lambda: "404" in cluster.infrakit("describe", f"cluster/{cluster.name}"), 60)
    declare(job, expected="404")
    cluster.client("-nshop", "get", "configmap/moved")
    cluster.apply(with_add_ons(cluster))
    cluster.client("delete", "namespace/shop", "--wait=false")


def local_add_ons(cluster):
    def declare(value):
        settings = {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "settings"}, "data": {"release": value}}
        first, second = local("first", [large_definition("first")], [settings]), local("second", [large_definition("second")])
        return with_add_ons(cluster, first=first, second=second)

    def release():
        return cluster.client("get", "configmap/settings", "--ignore-not-found", "-o=jsonpath={.data.release}")

    definitions = ["crd/firsts.example.com", "crd/seconds.example.com"]
    output = cluster.apply(declare("1.10"))
    check((LAPTOP.home / "first/0.yaml").stat().st_size > 1e6, "the manifest is too small for this trial")
    check("curly" not in output and "base64" not in output, "`apply` prints the manifest's encoding, or warns of its text")
    check(release() == "1.10" and "“value” number 2999" in cluster.client("get", *definitions, "-o=json"), "the objects differ from the files")
    changed = declare("1.11")
    cluster.write(changed)
    plan = cluster.infrakit("plan", cluster.file)
    check('data.release: "1.10" -> "1.11"' in plan and "firsts" not in plan, f"the plan does not show just the changed field: {plan[:2000]}")
    cluster.apply(changed)
    for name in ("first", "second"):
        shutil.rmtree(LAPTOP.home / name)
    for it in cluster.servers(CONTROL_PLANE):
        on(it, "systemctl kill -s KILL infrakit infrakit-plugins")
    cluster.client("delete", "configmap/settings")
    until("a new leader applies the stored objects", lambda: release() == "1.11", 120)
    cluster.apply(with_add_ons(cluster))
    cluster.client("delete", *definitions)


def add_ons(cluster):
    cluster.ensure()
    with cluster.undisturbed() as answers:
        local_add_ons(cluster)
        seconds = change_add_ons(cluster)
        repair_add_ons(cluster)
    return f"installed in {seconds:.0f} s, updated and pruned; no machine replaced; 0 of {len(answers)} requests failed"

import os
import subprocess

import pytest
import requests
from fronts.google import check_value
from fronts.image import Image
from lab import Cluster, free_address, until
from plugin import FAST_LISTINGS, Plugin, PluginError

FRONT = Image
# Two parts, and the header of a gzip file.
DISK = b"\x1f\x8b" + bytes(range(256)) * 22_000
REGISTERED = {"Register": {"Source": "disk", "UEFI": True}}
stores = pytest.mark.parametrize("store", ["s3", "google"])


@stores
def test_an_image_is_uploaded_registered_and_removed(front, store):
    front.store = store
    front.file(DISK)
    with Plugin(front) as plugin:
        instance = plugin.provision(properties=REGISTERED)
        shown = plugin.wait_for(instance)["Properties"]
        plugin.restart()
        assert plugin.provision(properties=REGISTERED) == instance
        assert (front.objects[shown["Files"]["disk"].split("/bucket/")[1]] == DISK, len(front.imports)) == (True, 1)
        assert shown["Image"] == (f"ami-{instance}" if store == "s3" else f"projects/test/global/images/{instance}")
        if store == "google":
            check_value({"$ref": "Image"}, front.images[instance], "images.insert")
        plugin.destroy(instance)
        assert (front.objects, front.images, front.uploads) == ({}, {}, {})


def test_conformance(front, plugin):
    front.file(b"disk")
    result = plugin.conformance()
    assert (result.returncode, "class A:" in result.stdout) == (0, True), result.stdout
    assert front.objects == {}


def test_a_new_process_finishes_an_upload_with_the_original_content(front, plugin):
    front.file(b"first")
    front.is_stalled = True
    instance = plugin.provision(properties=REGISTERED)
    plugin.kill()
    front.file(b"the next build")
    front.is_stalled = False
    plugin.start()
    plugin.wait_for(instance)
    assert front.objects[f"infrakit/files/{instance}/disk"] == b"first"


def test_a_plugin_without_the_source_leaves_an_upload_alone(front, plugin):
    front.file(b"disk")
    front.is_stalled = True
    instance = plugin.provision()
    plugin.kill()
    os.remove(front.directory / "disk")
    with Plugin(front, options=FAST_LISTINGS | {"image-dir": front.directory / "other"}) as other:
        other.wait_for(instance, "Starting")
    front.is_stalled = False
    plugin.start()
    plugin.wait_for(instance)


@stores
def test_a_failed_import_leaves_nothing(front, store):
    front.store, front.failure = store, "the disk is damaged"
    front.file(DISK[:99])
    with Plugin(front) as plugin, pytest.raises(PluginError, match="the disk is damaged"):
        plugin.provision(properties=REGISTERED)
    assert (front.objects, front.images) == ({}, {})


def test_bad_sources_are_refused_without_a_request(front, plugin):
    for content, properties, words in [
        (b"", {}, "Sources.disk: .*empty"),
        (b"a", {"Sources": {"disk": "/nosuch"}}, "Sources.disk: .*/nosuch"),
        (b"a", {"Sources": {"../a": "/a"}}, "the name is not valid"),
        (b"QFI\xfb" + bytes(99), REGISTERED, "cannot import a disk in the format qcow2"),
        (b"a", {"Options": {"Container": "other"}}, "this plugin serves `bucket`"),
    ]:
        front.file(content)
        with pytest.raises(PluginError, match=words):
            plugin.provision(properties=properties)
    assert front.requests == []


def test_a_group_waits_for_the_image_that_it_refers_to(front):
    spec = f"""
kind: resource
metadata: {{name: images}}
properties:
  os-1: {{plugin: image, properties: {{Sources: {{disk: {front.file(b"disk")}}}, Register: {{Source: disk}}}}}}
---
kind: group
metadata: {{name: web}}
properties:
  Allocation: {{Size: 1}}
  Flavor: {{Plugin: vanilla}}
  Instance: {{Plugin: simulator/compute, Properties: {{image: "@depend('images/os-1/Properties/Image')@"}}}}
"""
    with Cluster(size=1) as cluster, Plugin(front, cluster.dir / "plugins"):
        cluster.apply(spec)
        [first] = front.images
        front.file(b"the next build")
        cluster.apply(spec.replace("os-1", "os-2"))
        until("the old image is deleted", lambda: first not in front.images)
        assert [it for key, it in front.objects.items() if "/files/" in key] == [b"the next build"]


def test_an_upload_to_moto(front):
    program, address = (
        os.environ.get("INFRAKIT_TEST_MOTO") or pytest.skip("needs the program INFRAKIT_TEST_MOTO"),
        free_address("127.0.0.1"),
    )
    session = requests.Session()
    session.trust_env, session.headers["Authorization"] = False, "AWS4-HMAC-SHA256 Credential=key/20260101/us-east-1/s3/aws4_request"

    def has_bucket():
        try:
            return session.put(f"http://{address}/bucket", timeout=30).ok
        except requests.ConnectionError:
            return False

    front.file(DISK)
    with subprocess.Popen(
        [program, "-H", "127.0.0.1", "-p", address.split(":")[1]], env=front.environment(), stderr=subprocess.DEVNULL
    ) as process:
        try:
            until("moto has the bucket", has_bucket)
            with Plugin(front, options=FAST_LISTINGS | {"endpoint": f"http://{address}"}) as plugin:
                instance = plugin.provision()
                plugin.wait_for(instance)
                plugin.restart()
                assert plugin.provision() == instance
                assert session.get(f"http://{address}/bucket/infrakit/files/{instance}/disk", timeout=30).content == DISK
                plugin.destroy(instance)
                assert "<Key>" not in session.get(f"http://{address}/bucket", timeout=30).text
        finally:
            process.kill()

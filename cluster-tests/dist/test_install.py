"""The install script, with a small stand-in for the program. The suite `dist` installs the real one."""

import functools
import hashlib
import http.server
import io
import os
import ssl
import subprocess
import tarfile
import threading
from pathlib import Path

import pytest

SCRIPT = Path(__file__).parents[2] / "deploy/dist/install.sh"


def publish(source, program=b"#!/bin/sh\necho infrakit 9.0.0\n"):
    source.mkdir(exist_ok=True)
    sums = ""
    for architecture in ("amd64", "arm64"):
        name = f"infrakit-9.0.0-linux-{architecture}"
        path = source / f"{name}.tar.xz"
        with tarfile.open(path, "w:xz") as archive:
            entry = tarfile.TarInfo(f"{name}/infrakit")
            entry.size = len(program)
            archive.addfile(entry, io.BytesIO(program))
        sums += f"{hashlib.sha256(path.read_bytes()).hexdigest()}  {path.name}\n"
    (source / "SHA256SUMS").write_text(sums)
    return source


def install(*arguments, **variables):
    environment = {"PATH": os.environ["PATH"], **variables}
    return subprocess.run([SCRIPT, *arguments], env=environment, capture_output=True, text=True, timeout=60, check=False)


def test_paths_are_only_text(tmp_path):
    target = tmp_path / "a b\\n$(false): 'c'" / "bin"
    result = install(publish(tmp_path / "* $HOME"), target)
    assert f"Installed infrakit 9.0.0 as {target}/infrakit" in result.stdout, result.stderr
    assert [(it.name, it.stat().st_mode & 0o777) for it in target.iterdir()] == [("infrakit", 0o755)]


DAMAGE = {
    "differs from SHA256SUMS": lambda source: [it.write_bytes(it.read_bytes()[:-1]) for it in source.glob("*.xz")],
    "cannot read": lambda source: [it.unlink() for it in source.glob("*.xz")],
    "exactly one archive": lambda source: (source / "SHA256SUMS").write_text("<html>Please log in</html>"),
    "does not start": lambda source: publish(source, b"#!/missing/loader\n"),
}


@pytest.mark.parametrize("message", DAMAGE)
def test_a_failure_keeps_the_installed_program(tmp_path, message):
    source, target = publish(tmp_path / "release"), tmp_path / "bin"
    target.mkdir()
    (target / "infrakit").write_text("old")
    DAMAGE[message](source)
    result = install(source, target)
    assert result.returncode == 1 and message in result.stderr
    assert [it.read_text() for it in target.iterdir()] == ["old"]


@pytest.mark.parametrize("arguments", [[], [""], ["--prefix", "x"], ["a", "--force"], ["a", "b", "c"]])
def test_wrong_arguments_print_the_usage(arguments):
    result = install(*arguments)
    assert result.returncode == 2 and result.stderr.startswith("Usage:")


def test_a_download_needs_https_with_a_trusted_certificate(tmp_path):
    pem, key, target = tmp_path / "server.pem", tmp_path / "server.key", tmp_path / "bin"
    names = ["-subj", "/CN=test", "-addext", "subjectAltName=IP:127.0.0.1"]
    subprocess.run(["openssl", "req", "-x509", "-newkey", "rsa:2048", "-nodes", "-keyout", key, "-out", pem, *names], check=True)
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain(pem, key)
    handler = functools.partial(http.server.SimpleHTTPRequestHandler, directory=publish(tmp_path / "release"))
    with http.server.HTTPServer(("127.0.0.1", 0), handler) as server:
        server.socket = tls.wrap_socket(server.socket, server_side=True)
        threading.Thread(target=server.serve_forever, daemon=True).start()
        address = f"127.0.0.1:{server.server_port}/"
        try:
            assert "does not use HTTPS" in install(f"http://{address}", target).stderr
            assert "cannot read" in install(f"https://{address}", target).stderr
            assert not list(target.iterdir())
            assert "Installed" in install(f"https://{address}", target, CURL_CA_BUNDLE=str(pem)).stdout
        finally:
            server.shutdown()

"""The files that `deploy/release dist` writes. The suite `dist` sets the variables."""

import os
import platform
import re
import signal
import socket
import subprocess
import time
from pathlib import Path
from types import SimpleNamespace

import pytest

DOWNLOADS = Path(os.environ["INFRAKIT_TEST_DOWNLOADS"])
SYSROOTS = Path(os.environ["INFRAKIT_TEST_SYSROOTS"])
CPUS = {"amd64": "x86_64", "arm64": "aarch64"}
MIB = 1 << 20


def run(*command, **options):
    return subprocess.check_output(command, text=True, timeout=300, **options)


@pytest.fixture(scope="module", params=CPUS)
def build(request, tmp_path_factory):
    if request.param not in os.environ.get("ARCHITECTURES", request.param):
        pytest.skip("ARCHITECTURES excludes it")
    [archive], [package] = DOWNLOADS.glob(f"*-{request.param}.tar.xz"), DOWNLOADS.glob(f"*_{request.param}.deb")
    root = tmp_path_factory.mktemp(request.param)
    run("tar", "-xf", archive, "--strip-components=1", "-C", root)
    return SimpleNamespace(architecture=request.param, archive=archive, package=package, root=root, program=root / "infrakit")


def test_every_file_has_a_checksum():
    checked = run("sha256sum", "--check", "SHA256SUMS", cwd=DOWNLOADS).splitlines()
    assert set(checked) == {f"{it.name}: OK" for it in DOWNLOADS.iterdir() if it.name != "SHA256SUMS"}


def test_the_program_is_small(build):
    assert build.program.stat().st_size <= 70 * MIB
    assert max(build.archive.stat().st_size, build.package.stat().st_size) <= 20 * MIB


def test_the_program_needs_no_library_but_glibc(build):
    needed = set(re.findall(r"Shared library: \[(\w+)", run("readelf", "--dynamic", build.program)))
    assert {"libc"} <= needed <= {"libc", "libm", "libdl", "libpthread", "librt", "ld"}


def test_the_notices_cover_crates_and_their_bundled_libraries(build):
    notices = (build.root / "THIRD-PARTY-NOTICES").read_text()
    assert all(it in notices for it in ("\ntokio v", "\nopenraft v", "rocksdb/LICENSE.leveldb", "Mozilla Public License"))
    assert "\nvirt v" not in notices


def test_the_package_has_the_same_program_and_its_units(build, tmp_path):
    fields = run("dpkg-deb", "--show", "--showformat=${Package}|${Architecture}|${Depends}", build.package).split("|")
    assert fields[:2] == ["infrakit", build.architecture] and "libc6 (>= 2.28)" in fields[2]
    run("dpkg-deb", "--raw-extract", build.package, tmp_path / "root")
    run("cmp", build.program, tmp_path / "root/usr/bin/infrakit")
    expected = {"infrakit.service", "infrakit-plugins.service", "infrakit.1.gz", "THIRD-PARTY-NOTICES", "postinst"}
    assert expected <= {it.name for it in tmp_path.rglob("*")}


def test_a_manager_creates_a_group_on_the_oldest_glibc(build, tmp_path):
    cpu = CPUS[build.architecture]
    libraries = SYSROOTS / f"{cpu}-conda-linux-gnu/sysroot/lib64"
    emulator = [] if cpu == platform.machine() else [f"qemu-{cpu}"]
    command = [*emulator, libraries / "ld-2.28.so", "--library-path", libraries, build.program]
    with socket.create_server(("127.0.0.1", 0)) as unused:
        address = f"127.0.0.1:{unused.getsockname()[1]}"
    log, listing = tmp_path / "log", [*command, "--host", address, "group", "ls"]
    with log.open("w") as output, subprocess.Popen([*command, "dev", "--listen", address], stdout=output, stderr=output) as dev:
        try:
            deadline = time.monotonic() + 120
            while "5/5" not in subprocess.run(listing, capture_output=True, text=True, check=False).stdout:
                assert dev.poll() is None and time.monotonic() < deadline, log.read_text()
                time.sleep(0.5)
            dev.send_signal(signal.SIGINT)
            assert dev.wait(60) == 0, log.read_text()
        finally:
            dev.kill()

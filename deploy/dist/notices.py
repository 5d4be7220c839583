"""Prints the licences of the third-party code in the program: `notices.py RUST_TARGET`.

The texts come from the crates' own files, including those of the C and C++ libraries that they bundle.
"""

import json
import re
import subprocess
import sys
from collections import defaultdict
from pathlib import Path

LICENCE_FILE = re.compile(r"(licen[cs]e|copying|copyright|notice|unlicense)(?!.*\.(rs|py|sh)$)", re.IGNORECASE)
INTRODUCTION = """Third-party software in InfraKit

The program contains the Rust standard library (MIT OR Apache-2.0) and the crates below. The source code of
each crate is published under its name and version in Rust's package registry. Downloadable builds also contain
LLVM's libc++, libc++abi and libunwind (Apache-2.0 WITH LLVM-exception), and Zig's compiler runtime (MIT).
Where there is a choice that includes Apache-2.0, as with RocksDB, InfraKit uses the code under Apache-2.0.
"""


def cargo(*arguments: str) -> str:
    return subprocess.check_output(["cargo", *arguments, "--locked"], encoding="utf-8")


def linked_crates(target: str) -> set[str]:
    """`cargo metadata` would add the crates that only tests and other programs of the workspace enable."""
    tree = cargo("tree", "--package=infrakit-cli", f"--target={target}", "--edges=normal,no-proc-macro", "--prefix=none")
    return {" ".join(line.split()[:2]) for line in tree.splitlines()}


def notices(target: str) -> str:
    linked = linked_crates(target)
    lines = [INTRODUCTION]
    files_by_text: defaultdict[str, list[str]] = defaultdict(list)
    for package in json.loads(cargo("metadata", "--format-version=1"))["packages"]:
        crate = f"{package['name']} v{package['version']}"
        if crate not in linked or package["source"] is None:
            continue
        root = Path(package["manifest_path"]).parent
        files = sorted(it for it in root.rglob("*") if LICENCE_FILE.match(it.name) and it.is_file())
        if not files and not package["license"]:
            sys.exit(f"error: {crate} states no licence, so it cannot be distributed; remove the dependency")
        lines.append(f"{crate}: {package['license'] or 'see below'}")
        if not files:
            lines.append(f"    Published without a licence file by {', '.join(package['authors']) or package['repository']}")
        for file in files:
            files_by_text[file.read_text("utf-8", "replace").strip()].append(f"{crate}: {file.relative_to(root)}")
    for text, names in files_by_text.items():
        lines += ["", "=" * 80, *names, "-" * 80, text]
    return "\n".join(lines) + "\n"


if __name__ == "__main__":
    sys.stdout.buffer.write(notices(sys.argv[1]).encode())

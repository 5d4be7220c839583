"""Turns a report of perf into a script for the linker. Called by deploy/hot-functions with the program and the script's path."""

import collections
import re
import subprocess
import sys

# Fewer are of what runs once, such as a handshake.
LEAST_SAMPLES = 3
# Bytes of all functions of one name. Of a generic one with more, few are used, and the others would lie between those.
MOST_BYTES = 100_000


def name_of(symbol):
    """Without the hash, which differs from build to build, and between the copies of a generic function."""
    return re.sub(r"17h[0-9a-f]{16}E.*", "17h*", symbol)


def main():
    program, script = sys.argv[1:]
    samples = collections.Counter()
    for found in re.finditer(r"^ *(\d+) +\[\.\] +(\S+)", sys.stdin.read(), re.MULTILINE):
        samples[name_of(found[2])] += int(found[1])
    sizes = collections.Counter()
    for line in subprocess.check_output(["nm", "--print-size", program], text=True).splitlines():
        match line.split():
            case [_, size, _, symbol] if samples[name_of(symbol)] >= LEAST_SAMPLES:
                sizes[name_of(symbol)] += int(size, 16)
    if not sizes:
        sys.exit(f"error: perf has seen nothing of {program}\n remedy: run this as root")
    # The smallest first, for they have the least that is not used; by powers of two, so that the list changes little.
    names = sorted((it for it in sizes if sizes[it] < MOST_BYTES), key=lambda it: (sizes[it].bit_length(), it))
    with open(script, "w") as out:
        out.write("/* Made by deploy/hot-functions; see build.rs. */\nSECTIONS { .text.hot : {\n")
        out.writelines(f"*(.text.{it})\n" for it in names)
        out.write("} } INSERT BEFORE .text;\n")


main()

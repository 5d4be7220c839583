#!/usr/bin/env python3
"""An `exec` instance plugin that puts markup into everything that it reports. It stores its instances in $MARKUP_DIR."""

import json
import os
import sys
from pathlib import Path

MARKUP = "<img src=x onerror=alert(1) class=injected>"


def main(words):
    directory = Path(os.environ["MARKUP_DIR"])
    match words:
        case ["interfaces"]:
            print("instance logs")
        case ["instance", "validate"] if "invalid" in sys.stdin.read():
            sys.exit(f"invalid {MARKUP}")
        case ["instance", "provision", _]:
            spec = json.load(sys.stdin)
            if "fails" in spec["Properties"]:
                sys.exit(f"failed {MARKUP}")
            instance = {"ID": f"id{MARKUP}", "Tags": spec["Tags"], "LogicalID": spec.get("LogicalID"), "Properties": {"Addresses": [], "Zone": f"zone{MARKUP}"}}
            (directory / "instance.json").write_text(json.dumps(instance))
            print(json.dumps({"ID": instance["ID"]}))
        case ["instance", "describe"]:
            print(*(it.read_text() for it in directory.glob("instance.json")))
        case ["instance", "logs", _]:
            print(f"log {MARKUP}")


if __name__ == "__main__":
    main(sys.argv[1:])

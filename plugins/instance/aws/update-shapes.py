#!/usr/bin/env python3
"""Writes src/shapes.json: the request fields of every AWS operation that the sources name, such as "ec2:RunInstances".

Run it after using a new operation, or to accept the fields that AWS has added. It needs the Python package botocore, whose service
models (Apache-2.0) are the source of the names and types. src/shapes.rs describes the format.
"""

import json
import re
from pathlib import Path
from typing import Any

import botocore.session  # type: ignore[import-not-found, import-untyped, unused-ignore]

SOURCES = Path(__file__).parent / "src"
# By the prefix of their permissions.
SERVICES = {name: name for name in ("autoscaling", "dynamodb", "ec2", "elbv2", "iam", "logs", "sqs", "ssm", "sts")}
SERVICES["elasticloadbalancing"] = "elb"
SCALARS = {"integer": "integer", "long": "integer", "float": "number", "double": "number", "boolean": "boolean"}


def wire_name(name: str, member: Any, is_ec2: bool) -> str:
    if not is_ec2:
        return name
    location: str = member.serialization.get("queryName") or member.serialization.get("name", name)
    return location[0].upper() + location[1:]


def described(shape: Any, is_ec2: bool) -> Any:
    if shape is None:
        return {}
    if shape.type_name == "list":
        return [described(shape.member, is_ec2)]
    if shape.type_name == "map":
        return {"*": described(shape.value, is_ec2)}
    if shape.type_name != "structure":
        return SCALARS.get(shape.type_name, "string")
    fields = {}
    for name, member in shape.members.items():
        wire = wire_name(name, member, is_ec2)
        key = name + (f":{wire}" if wire != name else "") + ("!" if name in shape.required_members else "")
        fields[key] = described(member, is_ec2)
    return fields


def main() -> None:
    text = "".join(path.read_text() for path in SOURCES.rglob("*.rs"))
    session = botocore.session.get_session()
    lines = []
    for prefix, action in sorted(set(re.findall(rf'"({"|".join(SERVICES)}):([A-Z]\w+)"', text))):
        shape = session.get_service_model(SERVICES[prefix]).operation_model(action).input_shape
        lines.append(f'"{prefix}:{action}":' + json.dumps(described(shape, prefix == "ec2"), separators=(",", ":")))
    (SOURCES / "shapes.json").write_text("{\n" + ",\n".join(lines) + "\n}\n")


if __name__ == "__main__":
    main()

"""Checks requests against the API descriptions that vendors publish.

The descriptions are not part of this repository. docs/contributing/testing.md says where to get them.
"""

import json
import os
import re
from pathlib import Path

import jsonschema
import pytest


def load(path):
    directory = os.environ.get("INFRAKIT_TEST_SCHEMAS")
    if not directory:
        pytest.skip(f"needs {path} in the directory INFRAKIT_TEST_SCHEMAS")
    return json.loads((Path(directory) / path).read_text())


def translated(node):
    """OpenAPI 3.0's schemas in JSON Schema."""
    if isinstance(node, list):
        return [translated(it) for it in node]
    if not isinstance(node, dict):
        return node
    node = {key: translated(value) for key, value in node.items()}
    return {"anyOf": [{"type": "null"}, node]} if node.pop("nullable", None) is True else node


def validate(document, schema, value):
    """Also refuses unknown fields at the top, which the vendors' schemas let pass."""
    root = {key: document[key] for key in ("components", "definitions") if key in document}
    jsonschema.Draft202012Validator(translated(root | {"allOf": [schema], "unevaluatedProperties": False})).validate(value)


def check_openapi(path, requests, prefix="", only_reads=False):
    """For OpenAPI 3 and Swagger 2."""
    document = load(path)

    def resolved(node):
        if "$ref" not in node:
            return node
        target = document
        for part in node["$ref"].split("/")[1:]:
            target = target[part]
        return target

    assert only_reads or any(it.body for it in requests)
    for request in requests:
        method, own_path = request.method.lower(), request.path.removeprefix(prefix)
        items = [
            item
            for template, item in document["paths"].items()
            if re.fullmatch(re.sub(r"\{\w+\}", "[^/]+", template), own_path) and method in item
        ]
        assert items, f"the API has no {request.method} {own_path}"
        operation = items[0][method]
        parameters = [resolved(it) for it in operation.get("parameters", []) + items[0].get("parameters", [])]
        assert set(request.query) <= {it["name"] for it in parameters if it["in"] == "query"}, request
        body = resolved(operation.get("requestBody", {})).get("content", {}).get("application/json") or next(
            (it for it in parameters if it["in"] == "body"), None
        )
        if request.body:
            validate(document, body["schema"], request.json)

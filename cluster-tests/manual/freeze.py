"""Prints what the manual of a release tells users to write, as the fixture of cli/src/previous_release.rs.

    python freeze.py COMMIT > cluster-tests/fixtures/RELEASE/manual.tsv

It needs pytest and PyYAML. Each line has a kind and its fields, separated by tabs:

    run      WORD...               a command line from a code block
    command  COMMAND OPTION...     a command of the reference; an option is --flag, --flag=VALUE|VALUE or $VARIABLE
    spec     PLACE TEXT            a spec file, as a JSON string
    proto    NAME MEMBER...        the methods of a service, the fields of a message, or the values of an enum
    names    PAGE HEADING NAME...  the entries in one section of a reference page
    row      PAGE NAME TEXT...     what a row in the table of a reference page says about the name
"""

import json
import re
import shlex
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from itertools import takewhile
from pathlib import Path

from test_specs import TOP, blocks, pages, whole_spec

Records = Iterator[list[str]]

# The program at the start of a shell command, with any variables and `sudo` before it.
CALL = re.compile(r"(?:^|\$\(|\| |&& |-- |ExecStart=\S*/)(?:\w+=\S+ |sudo (?:-u \S+ )?)*infrakit (.*)")
# The diagram in concepts.md has a command line with a caption.
DIAGRAMS = {"concepts.md"}


def quoted(text: str) -> list[str]:
    return re.findall(r"`([^`]+)`", text)


def sections(page: Path) -> Iterator[tuple[str, str]]:
    parts = re.split(r"^#+ (.*)\n", page.read_text(), flags=re.MULTILINE)
    return zip(parts[1::2], parts[2::2], strict=True)


def rows(text: str) -> list[list[str]]:
    return [line[2:-2].split(" | ") for line in text.splitlines() if line.startswith("| `")]


def arguments(text: str) -> Iterator[str]:
    """The words before the first shell operator or comment."""
    words = shlex.shlex(text, posix=True, punctuation_chars=True)
    words.whitespace_split = True
    return takewhile(lambda word: word.strip(words.punctuation_chars), words)


def command_lines(top: Path) -> Records:
    for page in pages(top):
        if page.name in DIAGRAMS:
            continue
        for block in re.findall(r"^ *```\w*\n(.*?)^ *```", page.read_text(), re.MULTILINE | re.DOTALL):
            for line in block.replace("\\\n", " ").splitlines():
                if call := CALL.search(line.strip()):
                    yield ["run", *arguments(call[1])]


def options(argument: str, meaning: str) -> list[str]:
    flags = re.findall(r"(?:`|, )(--?[\w-]+)", argument)
    takes_value = not argument.strip("`").split()[-1].startswith("-")
    listed = re.search(r"Values: ((?:`[^`]+`(?:, )?)+)", re.sub(r" \([^)]*\)", "", meaning))
    values = "=" + "|".join(quoted(listed[1]) if listed else []) if takes_value else ""
    variables = re.findall(r"Environment variable: `(\w+)`", meaning)
    return [flag + values for flag in flags] + [f"${name}" for name in variables]


def commands(top: Path) -> Records:
    for heading, text in sections(top / "docs/reference/cli.md"):
        if heading == "Commands":
            synonyms = [name for row in rows(text) for name in quoted(row[0])]
            yield from (["command", *re.split(r" (?=-)", synonym)] for synonym in synonyms)
            continue
        path = [] if heading == "Global options" else heading.split()[1:]
        yield ["command", " ".join(path), *(option for row in rows(text) for option in options(*row))]
        for alias in quoted("".join(re.findall(r"^Alias: .*", text, re.MULTILINE))):
            yield ["command", " ".join([*path[:-1], alias])]


def specs(top: Path) -> Records:
    files = [(place, whole_spec(key, text)) for place, key, text in blocks(top)]
    files += [(str(file.relative_to(top)), file.read_text()) for file in sorted(top.glob("deploy/examples/*.yaml"))]
    for place, text in files:
        without_comments = re.sub(r"^ *#( .*)?\n| +# .*", "", text, flags=re.MULTILINE)
        yield ["spec", place, json.dumps(without_comments, ensure_ascii=False)]


def definitions(top: Path) -> Records:
    for file in sorted(top.glob("api/proto/infrakit/v1/*.proto")):
        members: dict[str, list[str]] = {}
        # The name of each open block that is a service, a message or an enum. Other blocks have an empty name.
        scopes: list[str] = []
        for statement, end in re.findall(r"\s*([^;{}]*?)\s*([;{}])", re.sub(r'"[^"\n]*"|//.*', "", file.read_text())):
            owner = ".".join(filter(None, scopes))
            if method := re.fullmatch(r"rpc (\w+)(\(.*\))\s+returns\s+(\(.*\))", statement):
                members.setdefault(owner, []).append("".join(method.groups()))
            elif owner and (field := re.fullmatch(r"(?:optional )?(.*?) ?(\w+) = (\d+)(?: \[.*\])?", statement)):
                field_type = "map" if field[1].startswith("map<") else re.sub(r"\w+\.", "", field[1])
                members.setdefault(owner, []).append(f"{field_type} {field[2]}={field[3]}".strip())
            if end == "{":
                named = re.fullmatch(r"(?:service|message|enum) (\w+)", statement)
                scopes.append(named[1] if named else "")
            elif end == "}":
                scopes.pop()
        yield from (["proto", name, *listed] for name, listed in members.items())


def reference(top: Path) -> Records:
    for page in ["events", "plugins", "settings", "spec", "waits"]:
        for heading, text in sections(top / f"docs/reference/{page}.md"):
            names = [name for row in rows(text) for name in quoted(row[0])]
            if page == "spec":
                names += re.findall(r"^\*\*`([^`]+)`", text, re.MULTILINE)
            if names:
                yield ["names", page, heading, *names]
    for page in ["api", "errors", "metrics"]:
        for name, *cells, _meaning in rows((top / f"docs/reference/{page}.md").read_text()):
            texts = [text for cell in cells if cell for text in re.findall(r"`[^`]+`", cell) or [f"| {cell} |"]]
            yield ["row", page, quoted(name)[0], *texts]


def main(commit: str) -> None:
    paths = ["README.md", "docs", "api/proto", "deploy/examples"]
    archive = subprocess.run(["git", "archive", commit, *paths], cwd=TOP, check=True, stdout=subprocess.PIPE).stdout
    with tempfile.TemporaryDirectory() as top:
        subprocess.run(["tar", "-x", "-C", top], input=archive, check=True)
        readers = [command_lines, commands, specs, definitions, reference]
        lines = ["\t".join(record) for read in readers for record in read(Path(top))]
    print(*dict.fromkeys(lines), sep="\n")


if __name__ == "__main__":
    main(*sys.argv[1:])
